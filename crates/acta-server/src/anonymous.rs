//! The checks that replace a token on an open server.

use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::uri::Authority;

use crate::app::App;
use crate::headers::header;
use crate::problem::Problem;

pub(crate) fn check(app: &App, request: &Parts) -> Result<(), Problem> {
    let authority = authority(request).parse::<Authority>().ok();
    let host = authority.as_ref().map_or("", Authority::host);
    // An application that configures its host names has its own authentication in front of this server.
    if app.config.hosts.iter().any(|name| name.eq_ignore_ascii_case(host)) {
        return check_origin(request);
    }
    // Defeats DNS rebinding, where another site's name is made to resolve to this machine.
    let is_loopback = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    if !is_loopback && !host.eq_ignore_ascii_case("localhost") {
        return Err(Problem::forbidden("without tokens, the Host must be localhost; create a token"));
    }
    check_origin(request)
}

fn authority(request: &Parts) -> &str {
    header(&request.headers, "host").or(request.uri.authority().map(Authority::as_str)).unwrap_or_default()
}

pub(crate) fn check_origin(request: &Parts) -> Result<(), Problem> {
    // A proxy may rewrite Host, so also accept the browser's own `Sec-Fetch-Site` header.
    let is_same = header(&request.headers, "sec-fetch-site") == Some("same-origin")
        || header(&request.headers, "origin")
            .is_none_or(|origin| origin.split_once("://").is_some_and(|(_, host)| host == authority(request)));
    if is_same { Ok(()) } else { Err(Problem::forbidden("requests from another origin are refused")) }
}
