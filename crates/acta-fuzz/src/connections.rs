//! The addresses of ledgers and outboxes. Nothing connects to them.

use acta_store::outbox::{self, TableName};
use acta_store::postgres::Url;
use acta_store::{Address, redacted};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::lines;

/// Part of every password.
const SECRET: &str = "hunter2";

/// Everything that the product may print about an address.
fn printed(address: &str) -> String {
    let source = outbox::open(address, &TableName::default()).map(drop);
    format!("{} {:?} {:?} {source:?}", redacted(address), address.parse::<Address>(), address.parse::<Url>())
}

/// The lines are an address, and the two ends of a password.
pub(crate) fn check(input: &[u8]) {
    let Ok(input) = std::str::from_utf8(input) else { return };
    // These options name a file that is read at once.
    if input.contains(SECRET) || input.contains("ca=") || input.contains("passfile") {
        return;
    }
    let [address, start, end] = lines(input);
    printed(address);

    // A password that was pasted without encoding may be refused, but is never shown.
    let password = format!("{start}{SECRET}{end}");
    // With `?name=`, it ends the address and starts an option, which no parser can tell from a password.
    let is_ambiguous = password.split_once('?').is_some_and(|(_, rest)| rest.contains('='));
    for scheme in ["postgres", "mysql"].into_iter().filter(|_| !is_ambiguous) {
        let shown = printed(&format!("{scheme}://app:{password}@db.invalid:6000/shop"));
        assert!(!shown.contains(SECRET), "{shown}");
    }

    // Every way to write it properly gives the same settings.
    let encoded = utf8_percent_encode(&password, NON_ALPHANUMERIC);
    let quoted = password.replace('\\', r"\\").replace('\'', r"\'");
    let [url, option, keywords] = [
        format!("postgres://app:{encoded}@db.invalid:6000/shop"),
        format!("postgres://app@db.invalid:6000/shop?password={encoded}"),
        format!("host=db.invalid port=6000 user=app password='{quoted}' dbname=shop"),
    ]
    .map(|address| {
        assert!(!printed(&address).contains(SECRET), "{}", printed(&address));
        address.parse::<Url>().unwrap()
    });
    assert!(url == option && url == keywords);
    assert_eq!(url.to_string(), "postgres://db.invalid:6000/shop");
}
