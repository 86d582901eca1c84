//! Measuring whole processes, and writing the results into the manual.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");

/// Starts the command line of a product's program.
pub type Program<'a> = &'a dyn Fn() -> Command;

/// A child that is killed when dropped.
#[derive(Debug)]
pub struct Process(pub Child);

impl Process {
    /// Peak resident memory so far, in MiB.
    pub fn peak_mib(&self) -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id())).ok()?;
        Some(status.split_once("VmHWM:")?.1.split_whitespace().next()?.parse::<u64>().ok()? / 1024)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// Runs a command, and returns its last line and its peak memory in MiB.
#[expect(clippy::disallowed_methods, reason = "memory is sampled at intervals")]
pub fn run(command: &mut Command) -> Result<(String, u64)> {
    let output = tempfile::NamedTempFile::new()?;
    let (mut process, mut peak) = (Process(command.stdout(Stdio::from(output.reopen()?)).spawn()?), 0);
    while process.0.try_wait()?.is_none() {
        peak = process.peak_mib().unwrap_or(peak);
        std::thread::sleep(Duration::from_millis(10));
    }
    let last = std::fs::read_to_string(output)?.lines().last().unwrap_or_default().to_owned();
    ensure!(process.0.wait()?.success(), "{command:?} failed: {last}");
    Ok((last, peak))
}

/// The middle value.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Replaces the table that follows the comment `<!-- NAME -->` in `operations/performance.md`.
pub fn write_table(name: &str, lines: &[String]) -> Result<()> {
    let (path, marker) = (Path::new(DOCS).join("operations/performance.md"), format!("<!-- {name} -->\n"));
    let page = std::fs::read_to_string(&path)?;
    let (before, after) = page
        .split_once(&marker)
        .and_then(|(before, rest)| Some((before, rest.split_once("\n\n")?.1)))
        .context(marker.clone())?;
    Ok(std::fs::write(path, format!("{before}{marker}{}\n\n{after}", lines.join("\n")))?)
}
