//! Chooses the proxy that the environment names for a URL.

use std::net::IpAddr;

use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

/// The proxy for the URL's scheme, or else `all_proxy`, unless the host is this machine or in `no_proxy`.
pub(super) fn find(url: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<Proxy> {
    let read = |kind: &str| {
        let names = [format!("{kind}_proxy"), format!("{}_PROXY", kind.to_ascii_uppercase())];
        names.into_iter().find_map(|name| Some((variable(&name).filter(|text| !text.is_empty())?, name)))
    };
    let (text, name) = read(url.scheme_str()?).or_else(|| read("all"))?;
    let (host, exceptions) = (super::host(url), read("no").unwrap_or_default().0.to_ascii_lowercase());
    if super::is_local(url) || exceptions.split([',', ' ']).any(|entry| matches(entry, &host)) {
        return None;
    }
    let is_supported = |proxy: &Proxy| matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https);
    let proxy = Proxy::new(&text).ok().filter(is_supported);
    if proxy.is_none() {
        tracing::warn!("{name} is ignored, because it is not like http://HOST:PORT or https://HOST:PORT");
    }
    proxy
}

/// An entry is `*`, an address, a network, or a domain with its subdomains.
fn matches(entry: &str, host: &str) -> bool {
    let Ok(address) = host.parse() else {
        let domain = entry.trim_start_matches('*').trim_matches('.');
        return entry == "*" || format!(".{host}").ends_with(&format!(".{domain}"));
    };
    let (network, length) = entry.split_once('/').unwrap_or((entry, "128"));
    let differences = match (address, network.trim_matches(['[', ']']).parse()) {
        (IpAddr::V4(address), Ok(IpAddr::V4(network))) => u128::from(address.to_bits() ^ network.to_bits()) << 96,
        (IpAddr::V6(address), Ok(IpAddr::V6(network))) => address.to_bits() ^ network.to_bits(),
        _ => return entry == "*",
    };
    length.parse().is_ok_and(|length| differences.leading_zeros() >= length)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(url: &str, environment: &str) -> Option<String> {
        let variables: Vec<_> = environment.split(';').filter_map(|entry| entry.split_once('=')).collect();
        let variable =
            |name: &str| variables.iter().find(|(own, _)| *own == name).map(|(_, value)| (*value).to_owned());
        find(&url.parse().unwrap(), variable).map(|proxy| proxy.host().to_owned())
    }

    #[test]
    fn the_variable_of_the_scheme_comes_first_and_lower_case_before_upper() {
        let all = "ALL_PROXY=all:1;HTTPS_PROXY=upper:1;https_proxy=lower:1;http_proxy=plain:1";
        assert_eq!(chosen("https://acta.example", all).as_deref(), Some("lower"));
        assert_eq!(chosen("http://acta.example", all).as_deref(), Some("plain"));
        assert_eq!(chosen("http://acta.example", "https_proxy=a:1;ALL_PROXY=all:1").as_deref(), Some("all"));
        assert_eq!(chosen("https://acta.example", "http_proxy=a:1;https_proxy="), None);
        assert_eq!(chosen("https://acta.example", "all_proxy=socks5://a:1"), None);
        assert_eq!(chosen("https://LOCALHOST:7878", all), None);
    }

    #[test]
    fn no_proxy_lists_domains_addresses_and_networks() {
        for (host, entries, is_direct) in [
            ("acta.corp.example", "other, CORP.example", true),
            ("corp.example.", ".corp.example", true),
            ("notcorp.example", "corp.example,", false),
            ("192.0.2.7", "192.0.2.0/24", true),
            ("192.0.2.7", "192.0.2.7", true),
            ("192.0.2.7", "192.0.2.128/25,2.7,192.0.2.8", false),
            ("[2001:db8::1]", "2001:db8::/32", true),
            ("[2001:db8::1]", "*", true),
        ] {
            let proxy = chosen(&format!("https://{host}"), &format!("https_proxy=a:1;NO_PROXY={entries}"));
            assert_eq!(proxy.is_none(), is_direct, "{host} {entries}");
        }
    }
}
