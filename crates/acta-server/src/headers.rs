//! Reading the headers of a request.

use axum::http::HeaderMap;
use axum::http::request::Parts;

pub(crate) fn header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}

pub(crate) fn cookie<'r>(request: &'r Parts, name: &str) -> Option<&'r str> {
    // The cookies of other applications on this host can have any bytes.
    let pairs = request.headers.get_all("cookie").iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs
        .filter_map(|pair| str::from_utf8(pair).ok())
        .find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}
