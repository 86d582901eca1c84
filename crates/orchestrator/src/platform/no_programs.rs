//! Only Linux shows which programs a worker has started, once it has died.

use std::convert::Infallible;
use std::time::Instant;

pub(crate) struct Programs;

impl Programs {
    pub(crate) fn of(_worker: u32, _mark: Option<&str>) -> Self {
        Self
    }

    pub(crate) async fn watch(&self, _workers_since: impl Fn() -> Option<Instant>) -> Infallible {
        std::future::pending().await
    }

    pub(crate) fn end(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}
