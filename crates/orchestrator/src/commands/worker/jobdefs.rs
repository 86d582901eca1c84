//! Loads a worker's job definitions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use acta::Ledger;
use acta_core::Namespace;
use anyhow::Result;
use futures_util::TryStreamExt as _;

use super::side_by_side;
use crate::exit::{CliError, Exit};
use crate::jobdef::Jobdef;
use crate::printer::Printer;
use crate::settings::Settings;

/// A jobdef's queue. A bare name is a job queue, unless the one existing queue of that name is of another kind.
pub(crate) async fn queue_of(ledger: &Ledger, jobdef: &Jobdef) -> Result<Namespace> {
    let home = ledger.queue_at(&jobdef.home());
    if !jobdef.is_qualified()
        && !home.exists().await?
        && let [only] = &home.namesakes().await?[..]
    {
        return Ok(only.clone());
    }
    Ok(jobdef.home())
}

/// The queues of the jobdefs. They have equal weights, because a strict order could starve the later ones.
pub(super) async fn homes(
    settings: &Settings,
    ledger: &Ledger,
    all: &[(PathBuf, Jobdef)],
) -> Result<Vec<(Namespace, Option<u32>)>> {
    let homes: BTreeSet<_> =
        side_by_side(settings, all.iter().map(|(_, jobdef)| queue_of(ledger, jobdef))).try_collect().await?;
    if homes.is_empty() {
        return Err(CliError::new(Exit::Usage, "there are no job definitions").hint(HINT).into());
    }
    let weight = (homes.len() > 1).then_some(1);
    Ok(homes.into_iter().map(|queue| (queue, weight)).collect())
}

/// Each queue with its definitions.
pub(super) fn by_queue(
    printer: &Printer,
    all: &[(PathBuf, Jobdef)],
    queues: &[&Namespace],
) -> Result<Vec<(Namespace, Vec<Jobdef>)>> {
    for (path, jobdef) in all.iter().filter(|(_, jobdef)| !queues.iter().any(|queue| jobdef.serves(queue))) {
        let (path, home) = (path.display(), jobdef.home());
        let queue = if jobdef.is_qualified() { home.path() } else { home.name().to_string() };
        let own: Vec<_> = queues.iter().map(|queue| queue.path()).collect();
        printer.complain(&format!("skipping {path}: its queue is {queue}, this worker's is {}", own.join(" or ")));
    }
    let with_jobdefs = |queue: &Namespace| {
        let ours: Vec<_> =
            all.iter().map(|(_, jobdef)| jobdef).filter(|jobdef| jobdef.serves(queue)).cloned().collect();
        if ours.is_empty() {
            let message = format!("no job definition uses queue {}", queue.name());
            return Err(CliError::new(Exit::Usage, message).hint(HINT).into());
        }
        ours.iter().try_for_each(|jobdef| jobdef.secrets().map(drop))?;
        Ok((queue.clone(), ours))
    };
    queues.iter().copied().map(with_jobdefs).collect()
}

const HINT: &str = "pass job definition files or folders with --jobdefs";

/// Expands folders into their files and removes duplicates.
fn expand(named: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    let mut seen = BTreeSet::new();
    for path in named {
        let files = if path.is_dir() { files_of(path)? } else { vec![path.clone()] };
        let is_new = |path: &PathBuf| seen.insert(path.canonicalize().unwrap_or_else(|_| path.clone()));
        paths.extend(files.into_iter().filter(is_new));
    }
    Ok(paths)
}

/// A folder's `*.json` files, sorted by name.
fn files_of(folder: &Path) -> Result<Vec<PathBuf>> {
    let list = || -> std::io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for entry in std::fs::read_dir(folder)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "json") && !path.is_dir() {
                paths.push(path);
            }
        }
        paths.sort();
        Ok(paths)
    };
    list().map_err(|error| CliError::new(Exit::Usage, format!("{}: {error}", folder.display())).hint(HINT).into())
}

/// The jobdefs in the named files and folders, or else in those of the settings file, or in the default folder.
pub(crate) fn all(settings: &Settings, named: &[PathBuf]) -> Result<Vec<(PathBuf, Jobdef)>> {
    let folder = settings.jobdefs();
    let paths = match named {
        [] if !settings.jobdef_paths.is_empty() => expand(&settings.jobdef_paths)?,
        [] if folder.is_dir() => files_of(&folder)?,
        [] => {
            let message = format!("{}: no such folder", folder.display());
            return Err(CliError::new(Exit::Usage, message).hint(HINT).into());
        }
        named => expand(named)?,
    };
    let mut found: BTreeMap<_, (PathBuf, Jobdef)> = BTreeMap::new();
    for path in paths {
        let jobdef = Jobdef::read(&path, "nothing was claimed")?;
        let key = (jobdef.name.to_string(), jobdef.handles_failures());
        if let Some((other, _)) = found.get(&key) {
            let message = format!("{} and {} both define {}", other.display(), path.display(), jobdef.name);
            return Err(CliError::new(Exit::Usage, message).hint("rename or remove one of the definitions").into());
        }
        found.insert(key, (path, jobdef));
    }
    Ok(found.into_values().collect())
}
