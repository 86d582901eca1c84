//! The type that the queue's schema asks of a column.

use serde_json::Value;

use crate::file::options::{Options, normalized};

/// How many parts of a schema are read for one column. References can form a cycle.
const MAX_PARTS: usize = 200;
const BOUNDS: [&str; 5] = ["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    Number,
    /// Text that holds a number in plain notation, if the cell is one. Models of exact decimals ask for this.
    NumberOrText,
    Integer,
    Boolean,
    Date,
    DateTime,
    Json,
}

/// What the schema says about a member of the payload.
#[derive(Clone, Copy)]
pub(crate) struct ColumnType {
    pub(crate) kind: Kind,
    pub(crate) is_nullable: bool,
    pub(crate) is_required: bool,
    /// Whether the schema allows only text. If it allows other types too, a report's cell keeps its exported type.
    pub(crate) is_only_text: bool,
}

/// These parts of a schema, with all that they combine or refer to.
fn expanded<'s>(root: &'s Value, mut parts: Vec<&'s Value>) -> Vec<&'s Value> {
    for next in 0..MAX_PARTS {
        let Some(&part) = parts.get(next) else { break };
        parts.extend(part["$ref"].as_str().and_then(|target| root.pointer(target.strip_prefix('#')?)));
        parts.extend(["allOf", "anyOf", "oneOf"].iter().filter_map(|keyword| part[keyword].as_array()).flatten());
    }
    parts
}

/// The names of the types that one part of a schema allows.
fn type_names(part: &Value) -> Vec<&str> {
    let of_value = |value: &Value| match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) | Value::Object(_) => "object",
    };
    match &part["type"] {
        Value::String(name) => vec![name],
        Value::Array(names) => names.iter().filter_map(Value::as_str).collect(),
        _ => part["enum"].as_array().into_iter().flatten().chain(part.get("const")).map(of_value).collect(),
    }
}

impl ColumnType {
    pub(crate) fn of(member: &str, options: &Options) -> Option<Self> {
        let root = options.schema.as_ref()?.document();
        let objects = expanded(root, vec![root]);
        let is_required = objects.iter().any(|part| {
            part["properties"].get(member).is_some()
                && part["required"].as_array().is_some_and(|names| names.iter().any(|name| name == member))
        });
        let own = objects.into_iter().filter_map(|part| part["properties"].get(member));
        let parts = Some(expanded(root, own.collect())).filter(|parts| !parts.is_empty())?;
        let allows = |name| parts.iter().any(|part| type_names(part).contains(&name));
        let has_format = |name| parts.iter().any(|part| part["format"] == name);
        // A bound says nothing about a string, so only a number can be held to it.
        let is_bounded = parts.iter().any(|part| BOUNDS.iter().any(|bound| part.get(bound).is_some()));
        let is_untyped = parts.iter().all(|part| type_names(part).is_empty());
        let kinds = [
            (Kind::Date, has_format("date")),
            (Kind::DateTime, has_format("date-time")),
            (Kind::Number, is_bounded && (is_untyped || allows("number"))),
            (Kind::NumberOrText, allows("number") && allows("string")),
            (Kind::Text, allows("string")),
            (Kind::Number, allows("number")),
            (Kind::Integer, allows("integer")),
            (Kind::Boolean, allows("boolean")),
            (Kind::Json, allows("object") || allows("array")),
        ];
        let kind = kinds.into_iter().find(|(_, applies)| *applies).map_or(Kind::Text, |(kind, _)| kind);
        let is_only_text = kinds.into_iter().all(|(kind, applies)| applies == (kind == Kind::Text));
        Some(Self { kind, is_nullable: allows("null"), is_required, is_only_text })
    }
}

/// The member of the schema from which a heading differs only in case or spacing.
pub(crate) fn resembled_member<'o>(heading: &str, options: &'o Options) -> Option<&'o str> {
    let root = options.schema.as_ref()?.document();
    let declared = expanded(root, vec![root]).into_iter().filter_map(|part| part["properties"].as_object()).flatten();
    let members: Vec<_> = declared.map(|(member, _)| member.as_str()).chain(required_members(options)).collect();
    let resembled = members.iter().find(|member| normalized(member) == normalized(heading));
    resembled.copied().filter(|_| !members.contains(&heading))
}

/// The members that every payload must have.
pub(crate) fn required_members(options: &Options) -> impl Iterator<Item = &str> {
    let required = options.schema.as_ref().and_then(|schema| schema.document()["required"].as_array());
    required.into_iter().flatten().filter_map(Value::as_str)
}
