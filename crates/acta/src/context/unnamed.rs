//! Lets the compiler show the fix for a wait without a name. None of these methods can be called.

use std::time::Duration;

use acta_core::Timestamp;

use super::{Children, Context};
use crate::JobError;

#[diagnostic::on_unimplemented(
    message = "a wait needs a name",
    label = "write `.named(\"pause\")` before this call",
    note = "later runs recognise a wait by its name, as in `context.named(\"pause\").sleep(duration)`"
)]
pub trait Named {}

#[doc(hidden)]
#[expect(clippy::unused_async, reason = "they have the signatures of the named waits")]
impl Context {
    pub async fn sleep<'c>(&'c self, _: Duration) -> Result<(), JobError>
    where
        &'c Self: Named,
    {
        unreachable!()
    }

    pub async fn sleep_until<'c>(&'c self, _: Timestamp) -> Result<(), JobError>
    where
        &'c Self: Named,
    {
        unreachable!()
    }

    pub async fn wait_signal<'c, T>(&'c self, _: &str, _: Option<Timestamp>) -> Result<Option<T>, JobError>
    where
        &'c Self: Named,
    {
        unreachable!()
    }

    pub async fn take_signals<'c, T>(&'c self, _: &str) -> Result<Vec<T>, JobError>
    where
        &'c Self: Named,
    {
        unreachable!()
    }

    pub async fn wait_for_children<'c>(&'c self) -> Result<Children, JobError>
    where
        &'c Self: Named,
    {
        unreachable!()
    }
}
