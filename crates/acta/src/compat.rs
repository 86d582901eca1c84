//! What earlier releases offered, in terms of what replaced it.

use crate::{Context, StopReason};

impl Context {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `stop_reason_changed`")]
    pub async fn cancelled_otherwise(&self, known: Option<StopReason>) -> StopReason {
        self.stop_reason_changed(known).await
    }
}

#[cfg(any(feature = "sqlite", feature = "postgres"))]
pub(crate) mod outbox {
    use std::time::Duration;

    #[allow(deprecated)]
    pub use acta_core::relay::{Held, Look, Standing, Which, Why};

    impl crate::outbox::Relay {
        #[doc(hidden)]
        #[deprecated(note = "renamed to `poll_interval`")]
        pub fn look_every(self, pause: Duration) -> Self {
            self.poll_interval(pause)
        }
    }
}
