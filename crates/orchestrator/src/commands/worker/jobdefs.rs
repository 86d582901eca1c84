//! Loads a worker's job definitions.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use acta_core::Namespace;
use anyhow::Result;

use crate::exit::{CliError, Exit};
use crate::jobdef::Jobdef;
use crate::printer::Printer;
use crate::settings::Settings;

/// The definitions for one queue, from the given paths or the default folder.
pub(super) fn load(
    settings: &Settings,
    printer: &Printer,
    named: &[PathBuf],
    namespace: &Namespace,
) -> Result<Vec<Jobdef>> {
    let mut ours = Vec::new();
    for (path, jobdef) in all(settings, named)? {
        if jobdef.serves(namespace) {
            ours.push(jobdef);
        } else {
            let (path, home) = (path.display(), jobdef.home());
            let queue = if jobdef.is_qualified() { home.path() } else { home.name().to_string() };
            printer.complain(&format!("skipping {path}: its queue is {queue}, this worker's is {namespace}"));
        }
    }
    if ours.is_empty() {
        let message = format!("no job definition uses queue {}", namespace.name());
        return Err(CliError::new(Exit::Usage, message).hint(HINT).into());
    }
    Ok(ours)
}

const HINT: &str = "pass job definition files or folders with --jobdefs";

/// Expands folders into their files and removes duplicates.
fn expand(named: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    let mut seen = std::collections::BTreeSet::new();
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

/// The jobdefs in the named files and folders, or else in the default folder.
pub(crate) fn all(settings: &Settings, named: &[PathBuf]) -> Result<Vec<(PathBuf, Jobdef)>> {
    let folder = settings.jobdefs();
    let paths = match named {
        [] if folder.is_dir() => files_of(&folder)?,
        [] => {
            let message = format!("{}: no such folder", folder.display());
            return Err(CliError::new(Exit::Usage, message).hint(HINT).into());
        }
        named => expand(named)?,
    };
    let mut found: BTreeMap<String, (PathBuf, Jobdef)> = BTreeMap::new();
    for path in paths {
        let jobdef = Jobdef::read(&path, "nothing was claimed")?;
        if let Some((other, _)) = found.get(jobdef.name.as_str()) {
            let message = format!("{} and {} both define {}", other.display(), path.display(), jobdef.name);
            return Err(CliError::new(Exit::Usage, message).hint("rename or remove one of the definitions").into());
        }
        found.insert(jobdef.name.to_string(), (path, jobdef));
    }
    Ok(found.into_values().collect())
}
