//! Only Linux shows which programs a worker has started, once it has died.

use std::convert::Infallible;

pub(crate) struct Programs;

impl Programs {
    pub(crate) fn of(_worker: u32, _mark: Option<&str>) -> Self {
        Self
    }

    pub(crate) async fn watch(&self, _has_workers: impl Fn() -> bool) -> Infallible {
        std::future::pending().await
    }

    pub(crate) fn end(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}
