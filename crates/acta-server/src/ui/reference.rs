//! The API reference, rendered from the `OpenAPI` document.

use askama::Template;
use serde_json::Value;

use super::page::{Page, Rendered, render};
use crate::api::OPENAPI;

/// How deep nested objects are listed.
const MAX_DEPTH: usize = 2;

type Node = &'static Value;

#[derive(Template)]
#[template(path = "reference.html")]
struct ReferencePage {
    page: Page,
    sections: Vec<(&'static str, Vec<Operation>)>,
}

struct Operation {
    method: &'static str,
    path: &'static str,
    summary: &'static str,
    right: &'static str,
    parts: Vec<Part>,
}

/// The parameters, the request body or a response.
struct Part {
    title: String,
    caption: String,
    fields: Vec<Field>,
}

struct Field {
    name: String,
    kind: String,
    is_required: bool,
    description: &'static str,
}

pub(super) async fn show(page: Page) -> Rendered {
    let section = |tag: Node| {
        let operations = members(&OPENAPI["paths"]).flat_map(|(path, methods)| {
            let tagged = members(methods).filter(|(_, node)| node["tags"][0] == tag["name"]);
            tagged.map(move |(method, node)| operation(method, path, node))
        });
        (text(&tag["name"]), operations.collect())
    };
    render(&ReferencePage { page, sections: elements(&OPENAPI["tags"]).map(section).collect() })
}

fn operation(method: &'static str, path: &'static str, node: Node) -> Operation {
    let parameter = |node: Node| field(text(&node["name"]).into(), &node["schema"], node["required"] == true);
    let parameters = ["Path", "Query", "Header"].map(|place| {
        let here = elements(&node["parameters"]).filter(|node| text(&node["in"]).eq_ignore_ascii_case(place));
        Part { title: place.into(), caption: String::new(), fields: here.map(parameter).collect() }
    });
    let responses = members(&node["responses"]).filter(|(status, _)| *status != "default");
    let parts = parameters
        .into_iter()
        .chain([body("Request".into(), &node["requestBody"])])
        .chain(responses.map(|(status, node)| body(format!("Response {status}"), node)))
        .filter(|part| !part.fields.is_empty() || !part.caption.is_empty());
    Operation { method, path, summary: text(&node["summary"]), right: text(&node["x-right"]), parts: parts.collect() }
}

fn body(title: String, node: Node) -> Part {
    let media_types: Vec<_> = members(&node["content"]).map(|(media_type, _)| media_type).collect();
    let caption = if media_types.is_empty() { text(&node["description"]).into() } else { media_types.join(", ") };
    Part { title, caption, fields: fields(&node["content"]["application/json"]["schema"], "", MAX_DEPTH) }
}

fn fields(schema: Node, prefix: &str, depth: usize) -> Vec<Field> {
    let schema = resolve(schema);
    let mut list: Vec<_> = elements(&schema["allOf"]).flat_map(|part| fields(part, prefix, depth)).collect();
    for (name, property) in members(&schema["properties"]) {
        list.push(field(format!("{prefix}{name}"), property, elements(&schema["required"]).any(|other| other == name)));
        if depth > 1 {
            list.extend(fields(property, &format!("{prefix}{name}."), depth - 1));
            list.extend(fields(&resolve(property)["items"], &format!("{prefix}{name}[]."), depth - 1));
        }
    }
    list
}

fn field(name: String, schema: Node, is_required: bool) -> Field {
    let description = std::iter::once(schema).chain(variants(schema)).find_map(|node| node["description"].as_str());
    Field { name, kind: kind(schema), is_required, description: description.unwrap_or_default() }
}

fn kind(schema: Node) -> String {
    let schema = resolve(schema);
    let choices: Vec<_> = elements(&schema["enum"]).map(Value::to_string).chain(variants(schema).map(kind)).collect();
    match schema["type"].as_str().or(schema["type"][0].as_str()) {
        _ if !choices.is_empty() => choices.join(" | "),
        Some("array") => format!("{}[]", kind(&schema["items"])),
        Some(name) => name.into(),
        None if schema["allOf"].is_array() => "object".into(),
        None => "any".into(),
    }
}

/// Follows references, and unwraps an optional value.
fn resolve(schema: Node) -> Node {
    let target = text(&schema["$ref"]).strip_prefix('#').and_then(|pointer| OPENAPI.pointer(pointer));
    target.or(variants(schema).next().filter(|_| variants(schema).count() == 1)).map_or(schema, resolve)
}

fn variants(schema: Node) -> impl Iterator<Item = Node> {
    elements(&schema["oneOf"]).chain(elements(&schema["anyOf"])).filter(|variant| variant["type"] != "null")
}

fn members(node: Node) -> impl Iterator<Item = (&'static str, Node)> {
    node.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), value))
}

fn elements(node: Node) -> impl Iterator<Item = Node> {
    node.as_array().into_iter().flatten()
}

fn text(node: Node) -> &'static str {
    node.as_str().unwrap_or_default()
}
