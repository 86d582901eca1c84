//! The `OpenAPI` document, assembled from the routes.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use serde_json::{Value, json};
use utoipa::PartialSchema;

const SCHEMAS: &str = "#/components/schemas/";

pub(crate) static OPENAPI: LazyLock<Value> = LazyLock::new(|| {
    let sections = super::sections();
    let mut document = json!({
        "openapi": "3.1.0",
        "info": { "title": "Acta Orchestrator", "version": env!("CARGO_PKG_VERSION") },
        "servers": [{ "url": "." }],
        "tags": sections.iter().map(|(name, _)| json!({ "name": name })).collect::<Value>(),
        "components": { "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } } },
    });
    for (tag, routes) in sections {
        for route in routes {
            route.describe(tag, &mut document);
        }
    }
    complete_item(&mut document["components"]["schemas"]);
    complete_limits(&mut document["components"]["schemas"]);
    remove_impossible_nulls(&mut document);
    remove_false_defaults(&mut document["components"]["schemas"]);
    document
});

/// Adds the fields that a response has in addition to those of `acta_core::Item`.
fn complete_item(schemas: &mut Value) {
    let item = &mut schemas["Item"]["properties"];
    for (name, schema) in json!(acta::Attributes::schema())["properties"].as_object().into_iter().flatten() {
        item[name] = schema.clone();
    }
    item["handled"] = json!(acta::ops::Handled::schema());
    item["timeoutAt"] =
        json!({ "type": "string", "format": "date-time", "description": "When the current attempt times out." });
    item["holdsLane"] = json!({ "type": "boolean", "description": "The job has failed and holds up its lane." });
    item["parent"] = json!({ "$ref": format!("{SCHEMAS}JobId"), "description": "The job that spawned it." });
    item["detached"] = json!({ "type": "boolean", "description": "Its parent does not await it." });
    item["forkOf"] = json!(acta::ops::ForkOrigin::schema());
    item["forks"] = json!({
        "type": "array",
        "items": { "$ref": format!("{SCHEMAS}JobId") },
        "description": "Its latest 100 forks, oldest first.",
    });
    item["interruptions"] = json!({
        "type": "object",
        "additionalProperties": { "type": "integer" },
        "description": "How many claims have ended without using an attempt since its last wait or restart, by reason. `worker-lost` outlasts a wait.",
    });
    item["aloneUntil"] = json!({
        "type": "string",
        "format": "date-time",
        "description": "Until when its worker should start no job of another queue, because it has lost several leases.",
    });
    let mut claimed = schemas["Item"].clone();
    claimed["description"] = "A job that the robot now holds.".into();
    if let Some(required) = claimed["required"].as_array_mut() {
        required.extend(["fence", "claimedBy", "claimedAt", "leaseExpiresAt"].map(Value::from));
    }
    for name in ["fence", "claimedBy", "claimedAt", "leaseExpiresAt"] {
        remove_null(&mut claimed["properties"][name]);
    }
    claimed["properties"]["plan"] = json!({ "$ref": "#/components/schemas/Plan" });
    schemas["ClaimedItem"] = claimed;
}

/// Adds the limits that `#[schema]` cannot express.
fn complete_limits(schemas: &mut Value) {
    schemas["Names"]["maxItems"] = super::robots::MAX_NAMES.into();
    for owner in ["NewItem", "ScheduleRequest"] {
        let metadata = &mut schemas[owner]["properties"]["metadata"];
        metadata["maxProperties"] = acta_core::model::MAX_METADATA.into();
        metadata["propertyNames"]["maxLength"] = 4_096.into();
        metadata["additionalProperties"]["maxLength"] = 4_096.into();
    }
    for owner in ["ActionRequest", "EditRequest"] {
        let cells = &mut schemas[owner]["properties"]["cells"];
        cells["maxProperties"] = super::cells::MAX_CELLS.into();
        cells["propertyNames"]["maxLength"] = super::cells::MAX_HEADING_BYTES.into();
        cells["additionalProperties"]["maxLength"] = super::cells::MAX_CELL_BYTES.into();
    }
    let weights = &mut schemas["QueueConfig"]["properties"]["fairWeights"];
    weights["maxProperties"] = 1_000.into();
    weights["propertyNames"]["maxLength"] = 200.into();
}

/// A request may give null for an optional field, but a response leaves such a field out.
fn remove_impossible_nulls(document: &mut Value) {
    let mut in_requests = BTreeSet::new();
    for operation in members(&document["paths"]).flat_map(members) {
        collect_references(&operation["requestBody"], document, &mut in_requests);
    }
    for (name, schema) in document["components"]["schemas"].as_object_mut().into_iter().flatten() {
        tighten(schema, !in_requests.contains(name));
    }
    let paths = document["paths"].as_object_mut().into_iter().flat_map(|paths| paths.values_mut());
    for operation in paths.filter_map(Value::as_object_mut).flat_map(|methods| methods.values_mut()) {
        for parameter in operation["parameters"].as_array_mut().into_iter().flatten() {
            remove_null(&mut parameter["schema"]);
        }
    }
}

/// Generated clients send a field's default, so a field has none if leaving it out means something else.
fn remove_false_defaults(schemas: &mut Value) {
    for (name, schema) in schemas.as_object_mut().into_iter().flatten() {
        let properties = schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten();
        for property in properties.filter_map(|(_, property)| property.as_object_mut()) {
            // A PATCH keeps the settings that it does not name.
            if name == "QueueConfig" || property.get("default") == Some(&Value::Null) {
                property.remove("default");
            }
        }
    }
}

fn members(node: &Value) -> impl Iterator<Item = &Value> {
    node.as_object().into_iter().flat_map(|object| object.values()).chain(node.as_array().into_iter().flatten())
}

fn collect_references(node: &Value, document: &Value, names: &mut BTreeSet<String>) {
    if let Some(name) = node["$ref"].as_str().and_then(|target| target.strip_prefix(SCHEMAS))
        && names.insert(name.into())
    {
        collect_references(&document["components"]["schemas"][name], document, names);
    }
    members(node).for_each(|child| collect_references(child, document, names));
}

fn tighten(schema: &mut Value, is_response: bool) {
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    for (name, property) in schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten() {
        // Null is a JSON value too, so it would match both sides of a `oneOf`.
        let is_any = members(&property["oneOf"]).any(|variant| variant["$ref"] == format!("{SCHEMAS}Json"));
        if is_any || (is_response && !required.iter().any(|other| other == name)) {
            remove_null(property);
        }
        tighten(property, is_response);
    }
    for part in schema.get_mut("allOf").and_then(Value::as_array_mut).into_iter().flatten() {
        tighten(part, is_response);
    }
}

fn remove_null(schema: &mut Value) {
    let Some(object) = schema.as_object_mut() else { return };
    if let Some(Value::Array(types)) = object.get("type")
        && let [kind, null] = types.as_slice()
        && null == "null"
    {
        object.insert("type".into(), kind.clone());
    }
    if let Some(Value::Array(variants)) = object.get("oneOf")
        && variants.len() == 2
        && let Some(null) = variants.iter().position(|variant| variant["type"] == "null")
        && let Value::Object(other) = variants[1 - null].clone()
    {
        object.remove("oneOf");
        for (keyword, value) in other {
            object.entry(keyword).or_insert(value);
        }
    }
}
