//! Schemas of the types that have their own `Serialize`.

use utoipa::openapi::schema::SchemaType;
use utoipa::openapi::{KnownFormat, ObjectBuilder, OneOfBuilder, RefOr, Schema, SchemaFormat, Type};
use utoipa::{PartialSchema, ToSchema};

use crate::{Backoff, JobId, Json, Label, Name, Namespace, Span, Timestamp, Traceparent};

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
    JobId => text("An opaque job id.").pattern(Some("^[A-Za-z0-9_-][A-Za-z0-9._-]{0,199}$")),
    Name => text("A name.").pattern(Some("^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$")),
    Label => text("1 to 512 bytes without control characters.").min_length(Some(1)).max_length(Some(512)),
    Namespace => text("A queue: `transactions/NAME`, `queues/NAME` (the same as `jobs/NAME`) or `NAME` (`plain/NAME`)."),
    Span => text("A duration such as `90s` or `1h30m`.").pattern(Some("^([0-9]+(ms|s|m|h|d))+$")),
    Timestamp => text("RFC 3339.").format(Some(SchemaFormat::KnownFormat(KnownFormat::DateTime))),
    crate::limit::Rate => text("Starts per period, such as `100/1m`."),
    Traceparent => text("A W3C `traceparent`."),
    Json => ObjectBuilder::new().schema_type(SchemaType::AnyValue).description(Some("Any JSON value up to 1 MiB.")),
    Backoff => OneOfBuilder::new().item(text("Retry at once.").enum_values(Some(["none"]))).item(
        ObjectBuilder::new()
            .property("initial", Span::schema())
            .required("initial")
            .property("max", Span::schema())
            .required("max"),
    ),
}
