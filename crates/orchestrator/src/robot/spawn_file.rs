//! Reads the items that a program wrote to its spawn file, and groups them into spawn calls.

use std::collections::{BTreeMap, HashMap};
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use acta::Ledger;
use acta::ops::JobSpec;
use acta_core::interface::JobBatch;
use acta_core::model::MAX_SPAWNED;
use acta_core::value::sha256;
use acta_core::{Error, Namespace, Timestamp};
use acta_ops::items::NewItem;
use anyhow::{Context as _, Result, bail, ensure};
use encoding_rs_io::DecodeReaderBytesBuilder;
use serde_json::value::RawValue;

use super::secrets::Secrets;

/// The size limit of the file, which is read completely before anything is added.
const MAX_BYTES: u64 = 256 << 20;
/// The most spawns in one file. Each uses one of the job's steps.
const MAX_GROUPS: usize = 1_000;

/// Lines that one spawn can add.
pub(super) struct Group {
    pub(super) batch: JobBatch,
    pub(super) detached: bool,
    pub(super) lines: Vec<usize>,
    /// The digest of the lines' text.
    pub(super) digest: String,
}

pub(super) async fn read(path: &Path, ledger: &Ledger, own: &Namespace, secrets: &Secrets) -> Result<Vec<Group>> {
    let mut groups: Vec<Group> = Vec::new();
    match std::fs::metadata(path).map_or(0, |file| file.len()) {
        0 => return Ok(groups),
        bytes if bytes > MAX_BYTES => bail!("it is larger than 256 MiB; let children spawn a part each"),
        _ => {}
    }
    // The group of each `ref`.
    let mut references = HashMap::<String, usize>::new();
    let mut file = BufReader::new(std::fs::File::open(path)?.take(MAX_BYTES));
    // Windows PowerShell writes UTF-16. The decoder turns invalid UTF-16 into replacement characters.
    let is_utf16 = matches!(file.fill_buf()?, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]);
    let text = DecodeReaderBytesBuilder::new().utf8_passthru(true).build(file);
    for (number, line) in (1..).zip(BufReader::new(text).lines()) {
        let place = || format!("line {number}");
        let line = line.with_context(place)?;
        ensure!(!(is_utf16 && line.contains('\u{fffd}')), "line {number}: this is damaged UTF-16; write UTF-8");
        let line = line.trim_start_matches('\u{feff}').trim();
        if line.is_empty() {
            continue;
        }
        // A mask would give the child a wrong value.
        ensure!(
            secrets.mask_json(line) == line,
            "line {number} contains a secret; name it in the child's jobdef instead"
        );
        let (queue, detached, job) = read_line(line, own, ledger.clock().now()).with_context(place)?;
        let mut outside = JobSpec::new(acta_core::Json::null());
        outside.attributes.after =
            job.attributes.after.iter().filter(|name| !references.contains_key(name.as_str())).cloned().collect();
        ledger.check_dependencies(&[outside]).await.map_err(Error::alone).with_context(place)?;
        let earliest = job.attributes.after.iter().filter_map(|name| references.get(name.as_str()).copied()).max();
        let last = groups.iter().rposition(|group| (&group.batch.namespace, group.detached) == (&queue, detached));
        let index = last
            .filter(|_| last >= earliest)
            .filter(|index| groups[*index].lines.len() < MAX_SPAWNED)
            .unwrap_or(groups.len());
        ensure!(
            index < MAX_GROUPS,
            "line {number}: the lines need more than {MAX_GROUPS} spawns; write those of each queue together"
        );
        if index == groups.len() {
            groups.push(Group {
                batch: JobBatch::new(queue, Vec::new()),
                detached,
                lines: Vec::new(),
                digest: String::new(),
            });
        }
        if let Some(name) = &job.attributes.reference {
            ensure!(
                references.insert(name.to_string(), index).is_none(),
                "line {number}: an earlier line has the ref {name}"
            );
        }
        let group = &mut groups[index];
        group.batch.jobs.push(job);
        group.lines.push(number);
        group.digest = sha256(format!("{}{line}", group.digest));
    }
    Ok(groups)
}

fn read_line(line: &str, own: &Namespace, now: Timestamp) -> Result<(Namespace, bool, JobSpec)> {
    let mut members: BTreeMap<String, &RawValue> =
        serde_json::from_str(line).context("expected an object with a payload")?;
    let queue = match members.remove("queue") {
        Some(queue) => serde_json::from_str::<String>(queue.get()).context("queue is not a string")?.parse()?,
        None => own.clone(),
    };
    let detached = members.remove("detached").map_or(Ok(false), |flag| serde_json::from_str(flag.get()));
    let job = serde_json::from_str::<NewItem>(&serde_json::to_string(&members)?)?.into_job(now)?;
    job.check(queue.family(), None)?;
    Ok((queue, detached.context("detached is neither true nor false")?, job))
}
