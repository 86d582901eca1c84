//! Job logs, as `logs/<id>.log`.

use std::io::Write;
use std::path::{Path, PathBuf};

use acta_core::model::log;
use acta_core::{JobId, Result};

use super::disk::{self, unavailable};

pub(super) const FOLDER: &str = "logs";

pub(super) fn path(root: &Path, id: &JobId) -> PathBuf {
    root.join(FOLDER).join(format!("{id}.log"))
}

pub(super) fn read(root: &Path, id: &JobId) -> Result<String> {
    Ok(String::from_utf8_lossy(&disk::read(&path(root, id))?.unwrap_or_default()).into_owned())
}

pub(super) fn append(root: &Path, id: &JobId, text: &str) -> Result<()> {
    let (folder, path) = (root.join(FOLDER), path(root, id));
    disk::check_name(&path)?;
    disk::make_folder(&folder)?;
    let write = || {
        let mut file = disk::for_writing(&path).append(true).open(&path)?;
        file.write_all(log::fit(file.metadata()?.len(), text).as_bytes())?;
        file.sync_data()
    };
    write().map_err(|error| unavailable(&path, error))?;
    disk::sync_folder(&folder)
}
