//! The round trips of every route, page and idle process, which `round_trips.py` counts.

use std::path::Path;
use std::process::{Command, Stdio};

use acta_testkit::postgres::Server;
use anyhow::{Context as _, Result, ensure};

use super::Figures;

/// Counts the round trips of `orchestrator` to a server of its own.
pub fn on_postgres(orchestrator: &Path) -> Result<Figures> {
    let server = Server::start(&["fsync=off"]);
    let mut script = Command::new("python3");
    script.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/round_trips.py")).arg(orchestrator).arg(server.url("postgres"));
    let output = script.stderr(Stdio::inherit()).output().context("install python3")?;
    ensure!(output.status.success(), "round_trips.py has failed");
    let figure = |line: &str| {
        let (name, figure) = line.split_once('\t').with_context(|| format!("{line:?} has no figure"))?;
        Ok((name.to_owned(), figure.parse()?))
    };
    String::from_utf8(output.stdout)?.lines().map(figure).collect()
}
