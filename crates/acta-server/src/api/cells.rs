//! Corrections that are given as the cells of an imported row.

use std::collections::BTreeMap;

use acta::ops::JobView;
use acta_core::model::bounded;
use acta_core::value::check_length;
use acta_import::Imports;
use acta_import::file::RowEditor;
use serde::Deserializer;
use serde::de::Error as _;

use crate::app::App;
use crate::problem::Problem;

pub(super) const MAX_CELLS: usize = 1_000;
pub(super) const MAX_HEADING_BYTES: usize = 4_096;
/// That of a payload.
pub(super) const MAX_CELL_BYTES: usize = 1 << 20;

pub(super) fn bounded<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, String>, D::Error> {
    let cells = bounded::map::<MAX_CELLS, _, String, String>(input)?;
    for (heading, text) in &cells {
        check_length("heading", heading, MAX_HEADING_BYTES).map_err(D::Error::custom)?;
        check_length("cell", text, MAX_CELL_BYTES).map_err(D::Error::custom)?;
    }
    Ok(cells)
}

/// The given payload, or else the job's own, with these cells.
pub(super) async fn with_cells(
    app: &App,
    job: &JobView,
    payload: Option<acta_core::Json>,
    cells: BTreeMap<String, String>,
) -> Result<acta_core::Json, Problem> {
    let payload = match payload {
        Some(payload) => payload,
        None => app.ledger.jobs().get(job.id()).await?.payload().clone(),
    };
    let import = Imports::of(&app.ledger).of_job(&job.job.identity).await?;
    let editor = RowEditor::of(&app.ledger.queue_at(&job.namespace), import.as_ref(), &payload).await?;
    let editor =
        editor.ok_or_else(|| Problem::invalid("cells", "cells need a payload that is an object, and not encrypted"))?;
    editor.payload_with(cells).map_err(|error| Problem::invalid("cells", error.to_string()))
}
