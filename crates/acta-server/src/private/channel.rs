//! The channel between a client and its private server: one connection that carries many calls at a time.
//!
//! A client upgrades an HTTP request to it. From then on, each side sends frames. A frame is a line with a JSON array,
//! followed by a body whose length in bytes is the array's last member.
//!
//! | Frame | Its line |
//! | --- | --- |
//! | Call | `[7,"POST","/workers/deaths",{"content-type":"application/json"},29]` |
//! | Answer | `[7,200,{"content-type":"application/json"},11]` |
//! | Cancel, which acts as a disconnect would | `[7]` |
//!
//! The client numbers its calls. Answers come in any order, and one may cross a cancel.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, ErrorKind};

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::{BufMut as _, Bytes, BytesMut};
use futures_util::future::{AbortHandle, Abortable};
use futures_util::stream::{FuturesUnordered, StreamExt as _, try_unfold};
use serde::Deserialize;
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_util::task::AbortOnDropHandle;

use crate::app::MAX_BODY_BYTES;
use crate::problem::Problem;

/// What the request's `Upgrade` header asks for.
pub(super) const PROTOCOL: &str = "acta-channel";

const MAX_LINE_BYTES: u64 = 1 << 20;
const BUFFER_BYTES: usize = 64 << 10;

/// The line of a call. A cancel has only the number.
#[derive(Deserialize)]
struct Line {
    number: u64,
    #[serde(default)]
    method: Option<String>,
    #[serde(default)]
    path: String,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    #[serde(default)]
    length: usize,
}

enum Frame {
    Call { number: u64, request: Result<Request, Problem>, length: usize },
    Cancel(u64),
}

/// `None` once the client has closed the channel.
async fn read_frame(reader: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Option<Frame>> {
    let mut line = Vec::new();
    if reader.take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await? == 0 {
        return Ok(None);
    }
    let Line { number, method, path, headers, length } = serde_json::from_slice(&line)?;
    let Some(method) = method else { return Ok(Some(Frame::Cancel(number))) };
    if length > MAX_BODY_BYTES {
        tokio::io::copy(&mut reader.take(length as u64), &mut tokio::io::sink()).await?;
        return Ok(Some(Frame::Call { number, request: Err(Problem::too_large()), length: 0 }));
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).await?;
    let request = Request::builder().method(method.as_str()).uri(path);
    let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
    let invalid = |error| Problem::new(StatusCode::BAD_REQUEST, format!("the request is invalid: {error}"));
    Ok(Some(Frame::Call { number, request: request.body(Body::from(body)).map_err(invalid), length }))
}

/// The other headers are for browsers and proxies.
fn is_for_clients(name: &HeaderName) -> bool {
    name == header::CONTENT_TYPE || name == header::RETRY_AFTER || name.as_str().starts_with("acta-")
}

/// A response with all of its body.
async fn complete(response: Response) -> Response<Bytes> {
    let (head, body) = response.into_parts();
    match to_bytes(body, usize::MAX).await {
        Ok(body) => Response::from_parts(head, body),
        Err(error) => Box::pin(complete(Problem::internal(error).into_response())).await,
    }
}

fn write_answer(unsent: &mut BytesMut, number: u64, answer: &Response<Bytes>) -> io::Result<()> {
    let headers = answer.headers().iter().filter(|(name, _)| is_for_clients(name));
    let headers: BTreeMap<_, _> =
        headers.map(|(name, value)| (name.as_str(), String::from_utf8_lossy(value.as_bytes()))).collect();
    serde_json::to_writer(unsent.writer(), &(number, answer.status().as_u16(), headers, answer.body().len()))?;
    unsent.put_u8(b'\n');
    unsent.put_slice(answer.body());
    Ok(())
}

/// Answers calls until the client closes the channel. Those that are open then are dropped.
///
/// Small calls run in this task. They begin in the order in which they came, and wake no other thread.
pub(super) async fn serve<F>(stream: impl AsyncRead + AsyncWrite, answer: impl Fn(Request) -> F) -> io::Result<()>
where
    F: Future<Output = Response> + Send + 'static,
{
    let (reader, mut writer) = tokio::io::split(stream);
    let frames = try_unfold(tokio::io::BufReader::with_capacity(BUFFER_BYTES, reader), async |mut reader| {
        io::Result::Ok(read_frame(&mut reader).await?.map(|frame| (frame, reader)))
    });
    let (mut frames, mut unsent) = (std::pin::pin!(frames), BytesMut::new());
    let (mut calls, mut cancels) = (FuturesUnordered::new(), HashMap::new());
    loop {
        // The write comes last, so that it takes all answers that are ready.
        tokio::select! {
            biased;
            frame = frames.next() => match frame.transpose()? {
                None => return Ok(()),
                Some(Frame::Cancel(number)) => cancels.remove(&number).iter().for_each(AbortHandle::abort),
                Some(Frame::Call { number, request, length }) => {
                    let (cancel, cancelled) = AbortHandle::new_pair();
                    let call = run(request.map(&answer), length);
                    cancels.insert(number, cancel);
                    calls.push(Abortable::new(async move { (number, call.await) }, cancelled));
                }
            },
            Some(ended) = calls.next() => {
                if let Ok((number, answer)) = ended {
                    cancels.remove(&number);
                    write_answer(&mut unsent, number, &answer)?;
                }
            }
            written = writer.write_buf(&mut unsent), if !unsent.is_empty() => {
                match written? {
                    0 => return Err(ErrorKind::WriteZero.into()),
                    // Do not keep the memory of a large answer.
                    count if count > BUFFER_BYTES && unsent.is_empty() => unsent = BytesMut::new(),
                    _ => {}
                }
            }
        }
    }
}

/// A call with a large body gets a task of its own, because parsing it would hold up the others.
async fn run(call: Result<impl Future<Output = Response> + Send + 'static, Problem>, length: usize) -> Response<Bytes> {
    let response = match call {
        Ok(call) if length <= BUFFER_BYTES => Ok(call.await),
        Ok(call) => AbortOnDropHandle::new(tokio::spawn(call)).await.map_err(Problem::internal),
        Err(problem) => Err(problem),
    };
    complete(response.into_response()).await
}
