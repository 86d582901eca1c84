//! The list of imports, and the page of one.

use acta::ops::{JobQuery, JobView};
use acta_core::Timestamp;
use acta_import::{Conflict, Import, Imports};
use askama::Template;
use axum::extract::State;

use super::format::{CountExt, JobExt, TextExt, TimeExt, job_title};
use super::lanes::optional;
use super::page::{Page, Rendered, render};
use crate::app::AppState;
use crate::auth::Caller;
use crate::extract::{Id, Path};

const MAX_IMPORTS: usize = 100;
const MAX_CONFLICTS: usize = 200;
const MAX_FAILURES: usize = 20;

#[derive(Template)]
#[template(path = "imports.html")]
struct ImportsPage {
    page: Page,
    now: Timestamp,
    imports: Vec<Import>,
}

pub(super) async fn list(State(app): AppState, page: Page, caller: Caller) -> Rendered {
    render(&ImportsPage {
        page,
        imports: caller.imports(&app, None)?.imports(None, MAX_IMPORTS).await?,
        now: app.now(),
    })
}

#[derive(Template)]
#[template(path = "import.html")]
struct ImportPage {
    page: Page,
    now: Timestamp,
    upload: Import,
    conflicts: Vec<Conflict>,
    failures: Vec<JobView>,
    /// The imports whose jobs this one has corrected.
    imports: Vec<Import>,
}

impl ImportPage {
    fn all_jobs(&self) -> String {
        format!("queue={}&import={}", self.upload.queue.path(), self.upload.id)
    }

    fn open_failures(&self) -> String {
        format!("{}&status=failed&handled=false&cancelled=false", self.all_jobs())
    }
}

pub(super) async fn show(State(app): AppState, page: Page, caller: Caller, Path(Id { id }): Path<Id>) -> Rendered {
    let query = JobQuery::new().import(&id).open_failures().oldest_first().without_payloads().limit(MAX_FAILURES);
    let (upload, mut imports) = (caller.imports(&app, None)?.import(id).await?, Vec::new());
    for id in &upload.corrects {
        imports.extend(optional(Imports::of(&app.ledger).get(id.as_str()).await)?);
    }
    let mut conflicts =
        if upload.conflicts > 0 { Imports::of(&app.ledger).conflicts(upload.id.as_str()).await? } else { Vec::new() };
    conflicts.truncate(MAX_CONFLICTS);
    let failures = app.ledger.jobs().list(query).await?.jobs;
    render(&ImportPage { page: page.about(&upload.queue), now: app.now(), upload, conflicts, failures, imports })
}
