//! Claims by Acta's own workers, and what callers know of outages.

use acta_core::Clock as _;
use acta_core::interface::{ClaimOptions, Contact};
use acta_core::model::{Holder, HolderId};

use crate::fixture::Fixture;

pub(super) fn id(number: u64) -> HolderId {
    format!("{:f>13x}", number % 2).parse().unwrap()
}

/// It varies with the time, which the steps choose at random.
pub(super) fn contact(fixture: &Fixture) -> Contact {
    let (now, mut contact) = (fixture.clock.now(), Contact::default());
    let period = |choice: i64| [None, Some(0), Some(4_200), Some(60_000)][usize::try_from(choice % 4).unwrap_or(0)];
    contact.direct = period(now.as_millis() / 7).map(|length_ms| now.plus_ms(-length_ms)..now);
    contact.served = period(now.as_millis() / 11).map(|length_ms| now.plus_ms(-length_ms - 700)..now.plus_ms(-700));
    contact
}

pub(super) fn options(fixture: &Fixture, key: u64) -> ClaimOptions {
    let mut options = ClaimOptions::new(Some(key.to_string()), true);
    options.holder = (key > 0).then(|| Holder::new(id(key), key.is_multiple_of(2)));
    options.contact = contact(fixture);
    options
}
