//! Results whose type is hidden while they cross to another thread and back.
//!
//! A provider runs dozens of operations through the same channel, task and retry loop. If that code were generic, it
//! would be compiled once for each operation.

use std::any::Any;

pub(crate) struct Erased(Box<dyn Any + Send>);

impl Erased {
    pub(crate) fn new<T: Send + 'static>(value: T) -> Self {
        Self(Box::new(value))
    }

    pub(crate) fn restore<T: 'static>(self) -> T {
        *self.0.downcast().expect("the caller has erased this type itself")
    }
}
