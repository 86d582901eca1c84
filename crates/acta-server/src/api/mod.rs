//! The JSON API.

mod actions;
mod adding;
mod drains;
pub(crate) mod failures;
pub(crate) mod jobs;
mod limits;
mod metrics;
mod monitoring;
mod outbox;
mod queues;
mod robots;
pub(crate) mod route;
mod schedules;
mod workflows;

use std::sync::{Arc, LazyLock};

use acta::internal::grants::Right;
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::{PartialSchema, ToSchema};

use crate::app::App;
use crate::auth::Access;
use route::Route;

const OPERATOR: Access = Access::Queue(Right::Operate);
const XLSX: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";
const JSONL: &str = "application/x-ndjson";

fn sections() -> [(&'static str, Vec<Route>); 12] {
    [
        ("Adding items", adding::routes()),
        ("Robots", robots::routes()),
        ("Jobs", jobs::routes()),
        ("Job actions", actions::routes()),
        ("Workflows", workflows::routes()),
        ("Failures and alerts", failures::routes()),
        ("Queues and lanes", queues::routes()),
        ("Limits", limits::routes()),
        ("Drains", drains::routes()),
        ("Schedules", schedules::routes()),
        ("Outbox", outbox::routes()),
        ("Monitoring", monitoring::routes()),
    ]
}

pub(crate) fn router(app: &Arc<App>) -> Router<Arc<App>> {
    sections().into_iter().flat_map(|(_, routes)| routes).fold(Router::new(), |router, route| route.mount(router, app))
}

pub(crate) static OPENAPI: LazyLock<Value> = LazyLock::new(|| {
    let sections = sections();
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
    // A job's attributes stand beside its other fields.
    for (name, schema) in json!(acta::Attributes::schema())["properties"].as_object().into_iter().flatten() {
        document["components"]["schemas"]["Item"]["properties"][name] = schema.clone();
    }
    let item = &mut document["components"]["schemas"]["Item"]["properties"];
    item["handled"] = json!(acta::ops::Handled::schema());
    item["timeoutAt"] =
        json!({ "type": "string", "format": "date-time", "description": "When the current attempt times out." });
    item["holdsLane"] = json!({ "type": "boolean", "description": "The job has failed and holds up its lane." });
    item["parent"] = json!({ "type": "string", "description": "The job that spawned it." });
    item["detached"] = json!({ "type": "boolean", "description": "Its parent does not await it." });
    document
});

#[derive(Serialize)]
struct List<T> {
    items: Vec<T>,
}

fn list<T>(items: impl IntoIterator<Item = T>) -> Json<List<T>> {
    Json(List { items: items.into_iter().collect() })
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct WithReason {
    /// Recorded with the action.
    reason: Option<String>,
}
