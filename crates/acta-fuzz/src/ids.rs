//! Ids, names, durations and the other short texts.

use std::fmt::{Debug, Display};

use acta::internal::grants::Grant;
use acta_core::interface::JobQuery;
use acta_core::model::Rate;
use acta_core::{AttachmentId, FileName, JobId, Label, Name, Namespace, Result, Seeded, Span, Timestamp, Traceparent};

/// What is accepted is written in a form that gives the same value. A refusal fits on one short line.
fn reads_back<T: Debug + Display + PartialEq>(text: &str, parse: impl Fn(&str) -> Result<T>) {
    match parse(text) {
        Ok(value) => assert_eq!(parse(&value.to_string()), Ok(value)),
        Err(error) => {
            let message = error.to_string();
            assert!(message.len() < 2_000 && !message.contains(char::is_control), "{message:?}");
        }
    }
}

/// The input is one text.
pub(crate) fn check(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    reads_back(text, JobId::new);
    reads_back(text, AttachmentId::new);
    reads_back(text, FileName::new);
    reads_back(text, Traceparent::new);
    reads_back(text, |text| Label::new("lane", text));
    reads_back(text, str::parse::<Namespace>);
    reads_back(text, str::parse::<Grant>);
    reads_back(text, str::parse::<Span>);
    reads_back(text, str::parse::<Rate>);
    reads_back(text, str::parse::<Timestamp>);
    if let Err(error) = JobQuery::new().group(text).check() {
        assert!(error.is_invalid());
    }

    let nearest = FileName::nearest(text);
    assert_eq!(FileName::new(nearest.as_str()).as_ref(), Ok(&nearest));
    if let Ok(name) = FileName::new(text) {
        assert_eq!(nearest, name, "a valid name was changed");
    }

    // Any number that an id gives is a row that can be written into an id.
    let row = JobId::new(text).ok().and_then(|id| id.row()).unwrap_or(1);
    let queue = Name::new("queue", text).unwrap_or_else(|_| Name::trusted("q"));
    let id = JobId::of_row(&queue, Timestamp::MAX, row, &mut Seeded::new(row));
    assert_eq!(JobId::new(id.as_str()).map(|id| id.row()), Ok(Some(row)));
}
