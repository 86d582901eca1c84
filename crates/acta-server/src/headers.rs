//! Reading the headers of a request.

use axum::http::HeaderMap;
use axum::http::request::Parts;
use cookie::Cookie;

pub(crate) fn header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}

pub(crate) fn cookie(request: &Parts, name: &str) -> Option<String> {
    // The cookies of other applications on this host can have any bytes.
    let lines = request.headers.get_all("cookie").iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
    let found = lines.flat_map(Cookie::split_parse).flatten().find(|cookie| cookie.name() == name)?;
    Some(found.value().into())
}
