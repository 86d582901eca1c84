//! Finds the credentials in a database URL, so that no message repeats them.

/// The parts of a database URL after `scheme://`, still percent-encoded.
pub(crate) struct UrlParts<'u> {
    /// `user` or `user:password`; empty if there is neither.
    #[cfg_attr(not(any(feature = "postgres", feature = "mysql")), expect(dead_code, reason = "only drivers read it"))]
    pub(crate) credentials: &'u str,
    /// `host:port/database`.
    pub(crate) location: &'u str,
    #[cfg_attr(not(any(feature = "postgres", feature = "mysql")), expect(dead_code, reason = "only drivers read it"))]
    pub(crate) query: &'u str,
}

/// Options whose value may contain an `@`.
const FREE_TEXT: [&str; 11] = [
    "user",
    "password",
    "dbname",
    "host",
    "options",
    "application_name",
    "passfile",
    "sslrootcert",
    "sslcert",
    "sslkey",
    "socket",
];

impl<'u> UrlParts<'u> {
    /// Splits the text after `scheme://`. A password may contain `/`, `?` and `#`. A second `@` is refused: a wrong
    /// guess would turn part of the password into a host name, which is printed and looked up.
    pub(crate) fn split(text: &'u str) -> Result<Self, &'static str> {
        let is_in_option = |at: usize| {
            let option = text[..at].split_once('?').and_then(|(_, query)| query.rsplit('&').next()?.split_once('='));
            option.is_some_and(|(name, _)| FREE_TEXT.contains(&name))
        };
        let mut separators = text.match_indices('@').map(|(at, _)| at).filter(|at| !is_in_option(*at));
        let starts_with_host = text.split([':', '@']).next().is_some_and(|user| user.contains('/'));
        let (credentials, rest) = match (separators.next().filter(|_| !starts_with_host), separators.next()) {
            (None, _) => ("", text),
            (Some(at), None) => (&text[..at], &text[at + 1..]),
            (Some(_), Some(_)) => return Err("it has more than one @; write an @ in a name or password as %40"),
        };
        let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
        Ok(Self { credentials, location, query })
    }
}

/// A database address without credentials and options, for messages. Accepts malformed addresses too.
pub fn redacted(address: &str) -> String {
    if address.starts_with("sqlite:") || address.starts_with("file:") || !address.contains([':', '=', '@']) {
        return address.to_owned();
    }
    let is_scheme = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-._".contains(&byte));
    let Some((scheme, rest)) = address.split_once("://").filter(|(scheme, _)| is_scheme(scheme)) else {
        return "…".into();
    };
    // Without its host, `user:password` reads as `host:port`.
    let is_plain = |location: &&str| {
        let port = location.split('/').next().and_then(|host| host.rsplit_once(':'));
        !location.contains(['=', ';']) && port.is_none_or(|(_, port)| port.parse::<u16>().is_ok())
    };
    let location = UrlParts::split(rest).ok().map(|parts| parts.location).filter(is_plain);
    format!("{scheme}://{}", location.unwrap_or("…"))
}
