//! Discards the rest of a request body that no handler has read.
//!
//! Closing a socket with unread data resets it. A client or proxy that is still sending would then see a broken pipe
//! instead of the refusal.

use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody as _};
use axum::extract::Request;
use futures_util::StreamExt as _;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::app::{MAX_BODY_BYTES, REQUEST_TIMEOUT};

const MAX_DISCARDED_BYTES: usize = 8 * MAX_BODY_BYTES;
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// Lets the response go out first. Reading earlier would send `100 Continue` to a client that waits for it.
const HEAD_START: Duration = Duration::from_millis(20);

struct Unread(Option<BodyDataStream>);

pub(crate) async fn discard_rest(request: Request) -> Request {
    if request.body().is_end_stream() {
        return request;
    }
    request.map(|body| {
        Body::from_stream(futures_util::stream::unfold(Unread(Some(body.into_data_stream())), async |mut rest| {
            let chunk = rest.0.as_mut()?.next().await;
            rest.0.take_if(|_| !matches!(chunk, Some(Ok(_))));
            Some((chunk?, rest))
        }))
    })
}

impl Drop for Unread {
    fn drop(&mut self) {
        let Some((mut rest, runtime)) = self.0.take().zip(Handle::try_current().ok()) else { return };
        runtime.spawn(timeout(REQUEST_TIMEOUT, async move {
            sleep(HEAD_START).await;
            let mut discarded = 0;
            while discarded < MAX_DISCARDED_BYTES
                && let Ok(Some(Ok(chunk))) = timeout(MAX_SILENCE, rest.next()).await
            {
                discarded += chunk.len();
            }
        }));
    }
}
