//! Every string, list and map of a request has a limit in the `OpenAPI` document, and the server keeps it.

use serde_json::{Value, json};

use super::Served;
use crate::common::Fixture;

/// A value in which one member is just past its limit.
struct Excess {
    /// The names that lead to that member, from the inside out.
    path: Vec<String>,
    value: Value,
}

fn members(node: &Value) -> impl Iterator<Item = (&String, &Value)> {
    node.as_object().into_iter().flatten()
}

fn variants(schema: &Value) -> impl Iterator<Item = &Value> {
    let all = ["oneOf", "anyOf", "allOf"].into_iter().filter_map(|keyword| schema[keyword].as_array()).flatten();
    all.filter(|variant| variant["type"] != "null")
}

fn kind(schema: &Value) -> &str {
    schema["type"].as_str().or(schema["type"][0].as_str()).unwrap_or_default()
}

/// A valid text of at least `length` bytes, as far as the member's syntax allows one.
fn text(schema: &Value, name: &str, length: usize) -> String {
    let description = schema["description"].as_str().unwrap_or_default();
    let pattern = schema["pattern"].as_str().unwrap_or_default();
    match name {
        "schedule" => format!("{:0>length$}", "1 * * * *"),
        "by" | "fairBy" => format!("{:a<length$}", "/a"),
        "attachments" => "a".repeat(length.max(32)),
        _ if description.starts_with("Starts per period") => format!("{:0>length$}", "1/1s"),
        _ if pattern.contains("+ms") => format!("{:0>length$}", "1s"),
        _ if schema["format"] == "date-time" => format!("{:a<length$}]", "2030-01-01T00:00:00Z[a=a"),
        _ => "a".repeat(length),
    }
}

struct Document(Value);

impl Document {
    fn resolved<'d>(&'d self, schema: &'d Value) -> &'d Value {
        schema["$ref"].as_str().map_or(schema, |target| self.0.pointer(&target[1..]).unwrap())
    }

    /// The smallest value that fits.
    fn sample(&self, schema: &Value, name: &str) -> Value {
        let schema = self.resolved(schema);
        match kind(schema) {
            "string" if name == "outcome" => "failed".into(),
            "string" => schema["enum"].get(0).cloned().unwrap_or_else(|| text(schema, name, 1).into()),
            "array" => json!([]),
            "object" => members(&schema["properties"])
                .filter(|(name, _)| schema["required"].as_array().is_some_and(|names| names.contains(&json!(name))))
                .map(|(name, member)| (name.clone(), self.sample(member, name)))
                .collect(),
            _ => variants(schema).next().map_or(json!(1), |variant| self.sample(variant, name)),
        }
    }

    fn excesses(&self, schema: &Value, name: &str) -> Vec<Excess> {
        let schema = self.resolved(schema);
        let past = |keyword: &str| {
            let limit = schema[keyword].as_u64().unwrap_or_else(|| panic!("{name} has no {keyword}: {schema}"));
            usize::try_from(limit).unwrap() + 1
        };
        let here = |value| Excess { path: Vec::new(), value };
        let inside = |part: &str, wrap: &dyn Fn(Value) -> Value| -> Vec<_> {
            let excesses = self.excesses(&schema[part], name).into_iter();
            excesses.map(|Excess { path, value }| Excess { path, value: wrap(value) }).collect()
        };
        let mut found: Vec<_> = variants(schema).flat_map(|variant| self.excesses(variant, name)).collect();
        match kind(schema) {
            "string" if schema["enum"].is_null() => found.push(here(text(schema, name, past("maxLength")).into())),
            "array" => {
                found.push(here(vec![self.sample(&schema["items"], name); past("maxItems")].into()));
                found.extend(inside("items", &|element| json!([element])));
            }
            "object" if schema["additionalProperties"].is_object() => {
                let entry = self.sample(&schema["additionalProperties"], name);
                found.push(here((0..past("maxProperties")).map(|key| (key.to_string(), entry.clone())).collect()));
                found.extend(inside("propertyNames", &|key| json!({ key.as_str().unwrap(): entry })));
                found.extend(inside("additionalProperties", &|value| json!({ "a": value })));
            }
            _ => {}
        }
        for (member, part) in members(&schema["properties"]) {
            for Excess { mut path, value } in self.excesses(part, member) {
                let mut object = self.sample(schema, name);
                object[member] = value;
                path.push(member.clone());
                found.push(Excess { path, value: object });
            }
        }
        found
    }
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn every_member_of_a_request_is_refused_past_its_documented_limit() {
    let fixture = Fixture::on("sqlite");
    fixture.shell("true", "");
    let server = Served::start(&fixture, &["--jobdefs", "job.json", "--robots", "0"]);
    let document = Document(server.ok("GET /openapi.json", ""));
    let job = server.add();
    server.ok("POST Q/claim", r#"{"robot": "a"}"#);
    server.ok("PUT Q/schedules/t", r#"{"schedule": "@yearly"}"#);
    server.ok("PUT Q/limits/t", r#"{"by": "/a", "concurrency": 1}"#);
    let drain = server.ok("POST Q/drains", r#"{"processor": "work"}"#)["id"].take();

    let (mut tried, mut missed) = (0, Vec::new());
    for (template, methods) in members(&document.0["paths"]) {
        let is_of_jobs = template.starts_with("/jobs");
        let segment = |segment| match segment {
            "{family}" => "transactions",
            "{id}" if is_of_jobs => &job,
            "{id}" => drain.as_str().unwrap(),
            "{action}" => "pause",
            _ if segment.starts_with('{') => "t",
            _ => segment,
        };
        let query = match template.rsplit('/').take(2).collect::<Vec<_>>()[..] {
            ["{action}", "lanes"] => "?lane=t",
            ["{action}", "robots"] => "?robot=t",
            _ => "",
        };
        let route = template.split('/').map(segment).collect::<Vec<_>>().join("/") + query;
        for (method, operation) in members(methods) {
            let body = &operation["requestBody"]["content"]["application/json"]["schema"];
            for Excess { path, value } in document.excesses(body, template) {
                let route = if path == ["runAt"] { route.replace("/pause", "/postpone") } else { route.clone() };
                let answer = server.send(&format!("{} {route}", method.to_uppercase()), &[], &value.to_string());
                // A request could also be refused for another member, so the error must name or quote this one.
                let mut signs = path.iter().map(String::as_str).chain(["aaaaaaaaaa", "0000000000"]);
                let is_refused = answer.status == 400 && signs.any(|sign| answer.text.contains(sign));
                // The conformance suite checks that these are cut instead.
                let is_cut = match path[0].as_str() {
                    "text" => route.ends_with("/logs"),
                    "message" | "code" => route.ends_with("/settle") || route.ends_with("/waits"),
                    _ => false,
                };
                if !(is_refused || is_cut) || answer.text.len() > 5_000 {
                    missed.push(format!("{method} {template} {path:?}: {} {:.300}", answer.status, answer.text));
                }
                tried += 1;
            }
        }
    }
    assert!(missed.is_empty() && tried > 200, "of {tried}:\n{}", missed.join("\n"));
}

#[test]
fn a_valid_cron_expression_is_limited_on_every_way_in() {
    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    let cron = |minutes: usize| format!("{}10 * * * *", "0,".repeat(minutes));
    let put = |minutes| server.send("PUT Q/schedules/s", &[], &json!({ "schedule": cron(minutes) }).to_string()).status;
    assert_eq!([507, 508, 2_000_000].map(put), [200, 400, 400]);
    fixture.shell("true", &format!(r#", "schedule": "{}""#, cron(508)));
    let log = std::fs::File::create(fixture.path().join("log")).unwrap();
    assert!(Served::try_spawn(fixture.command(&super::SERVE).args(["--jobdefs", "job.json"]).stderr(log)).is_none());
    assert!(fixture.read("log").contains("more than the 1024 allowed"), "{}", fixture.read("log"));
}

/// This bounds every parameter in a path or a query.
#[test]
fn an_address_has_at_most_64_kib() {
    use std::io::{Read as _, Write as _};

    let fixture = Fixture::on("sqlite");
    let server = Served::start(&fixture, &[]);
    let mut connection = std::net::TcpStream::connect(server.url.trim_start_matches("http://")).unwrap();
    write!(connection, "GET /jobs?code={} HTTP/1.1\r\nhost: localhost\r\n\r\n", "a".repeat(64 << 10)).unwrap();
    let mut status = [0; 12];
    connection.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 414");
}
