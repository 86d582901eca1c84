//! Schemas of the types that have their own `Serialize`.

use utoipa::openapi::schema::SchemaType;
use utoipa::openapi::{ArrayBuilder, KnownFormat, ObjectBuilder, OneOfBuilder, RefOr, Schema, SchemaFormat, Type};
use utoipa::{PartialSchema, ToSchema};

use crate::model::{Backoff, Span};
use crate::value::{
    AttachmentId, FileName, JobId, Json, Label, MAX_TIME_BYTES, Name, Namespace, Timestamp, Traceparent,
};

const NAME: &str = "[A-Za-z0-9][A-Za-z0-9._-]{0,99}";

/// The pattern of a duration: each unit at most once, largest first. It avoids look-around, which some languages lack.
fn span() -> String {
    const UNITS: [&str; 5] = ["d", "h", "m", "s", "ms"];
    let starting_with = |first: usize| {
        let smaller = UNITS[first + 1..].iter().map(|unit| format!("( ?[0-9]+{unit})?"));
        format!("{}{}", UNITS[first], smaller.collect::<Vec<_>>().concat())
    };
    format!("[0-9]+({})", (0..UNITS.len()).map(starting_with).collect::<Vec<_>>().join("|"))
}

fn matching(description: &str, pattern: &str, max_length: usize) -> ObjectBuilder {
    text(description).pattern(Some(format!("^{pattern}$"))).max_length(Some(max_length))
}

fn text(description: &str) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String).description(Some(description))
}

macro_rules! schemas {
    ($($type:ty => $schema:expr,)*) => {$(
        impl PartialSchema for $type {
            fn schema() -> RefOr<Schema> {
                $schema.into()
            }
        }

        impl ToSchema for $type {}
    )*};
}

schemas! {
    JobId => matching("An opaque job id.", "[A-Za-z0-9_-][A-Za-z0-9._-]{0,199}", 200),
    AttachmentId => matching("The id of an upload or an attachment.", "[0-9a-f]{32}", 32),
    FileName => matching("A file's name, of up to 255 bytes, that Windows can hold too.", r#"[^\x00-\x1f\x7f-\x9f/\\:*?"<>|]{1,255}"#, 255),
    Name => matching("A name.", NAME, 100),
    Label => matching("1 to 512 bytes without control characters.", r"[^\x00-\x1f\x7f-\x9f]+", 512).min_length(Some(1)),
    Namespace => matching(
        "A queue: `transactions/NAME`, `queues/NAME` (the same as `jobs/NAME`) or `NAME` (`plain/NAME`).",
        &format!("((jobs|queues|transactions|plain)/)?{NAME}"),
        "transactions/".len() + 100,
    ),
    Span => matching("A duration such as `90s` or `1h30m`.", &span(), MAX_TIME_BYTES),
    Timestamp => text("RFC 3339.").format(Some(SchemaFormat::KnownFormat(KnownFormat::DateTime))).max_length(Some(MAX_TIME_BYTES)),
    crate::model::Rate => matching("Starts per period, such as `100/1m`.", &format!("0*[1-9][0-9]*/(ms|s|m|h|d|{})", span()), MAX_TIME_BYTES),
    crate::model::Windows => ArrayBuilder::new().items(crate::model::Rate::schema()).max_items(Some(crate::model::MAX_WINDOWS)),
    Traceparent => matching("A W3C `traceparent`.", "[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}", 55),
    Json => ObjectBuilder::new().schema_type(SchemaType::AnyValue).description(Some("Any JSON value up to 1 MiB.")),
    Backoff => OneOfBuilder::new().item(text("Retry at once.").enum_values(Some(["none"]))).item(
        ObjectBuilder::new()
            .property("initial", Span::schema())
            .required("initial")
            .property("max", Span::schema())
            .required("max"),
    ),
}
