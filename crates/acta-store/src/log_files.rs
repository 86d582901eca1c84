//! The logs that release 0.1.0 kept as `<id>.log` files, even for a ledger in a database.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use acta_core::interface::{Amendment, Amendments, JobQuery, Operated};
use acta_core::model::log;
use acta_core::{Error, JobId, Namespace, Result, Store};

use crate::health::Recurring;

static UNREADABLE: Recurring = Recurring::new("cannot read a log file of release 0.1.0");

/// The folder of these log files, if one is set. No new ones are written.
#[derive(Debug, Default)]
pub(crate) struct LogFiles(OnceLock<PathBuf>);

impl LogFiles {
    pub(crate) fn set_folder(&self, folder: PathBuf) {
        self.0.get_or_init(|| folder);
    }

    /// A job's log file followed by its log in the ledger, starting at `offset`. `stored` reads the log in the ledger.
    pub(crate) async fn read<F>(&self, id: &JobId, offset: u64, stored: impl FnOnce(u64) -> F) -> Result<String>
    where
        F: Future<Output = Result<String>>,
    {
        let file =
            off_thread(self.path_of(id), |path| std::fs::read(path)).await.inspect_err(|error| UNREADABLE.warn(error));
        let Ok(Some(bytes)) = file else { return stored(offset).await };
        let (earlier, stored) = (log::fit(0, &String::from_utf8_lossy(&bytes)), stored(0).await?);
        // A copy within one data folder leaves the text in both places.
        let whole = match () {
            () if stored.starts_with(&earlier) => stored,
            () if earlier.ends_with(&stored) => earlier,
            () => earlier + &stored,
        };
        Ok(log::tail(whole, offset))
    }

    /// Deletes the files of the jobs that were erased.
    pub(crate) async fn erase(&self, amendments: &Amendments, results: &[Result<Operated>]) {
        for ((id, amendment), result) in amendments.jobs.iter().zip(results) {
            if *amendment == Amendment::Erase
                && result.is_ok()
                && let Err(error) = off_thread(self.path_of(id), |path| std::fs::remove_file(path)).await
            {
                tracing::warn!(%error, "cannot delete the log file of an erased job");
            }
        }
    }

    fn path_of(&self, id: &JobId) -> Option<PathBuf> {
        self.0.get().map(|folder| folder.join(format!("{id}.log")))
    }

    /// Adds the queue's jobs that have a log file to `ids`, the jobs that have a log in the ledger. A copy calls this
    /// first, so it fails if any file cannot be read.
    pub(crate) async fn add_jobs(
        &self,
        store: &dyn Store,
        queue: &Namespace,
        mut ids: Vec<JobId>,
    ) -> Result<Vec<JobId>> {
        let list = |folder: &Path| {
            let readable = |file: std::fs::DirEntry| std::fs::File::open(file.path()).map(|_| file.file_name());
            let is_log = |file: &std::fs::DirEntry| file.path().extension().is_some_and(|ending| ending == "log");
            std::fs::read_dir(folder)?
                .filter(|file| file.as_ref().map_or(true, is_log))
                .map(|file| readable(file?))
                .collect()
        };
        let mut names: HashSet<_> = off_thread(self.0.get().cloned(), list).await?.unwrap_or_default();
        let name_of = |id: &JobId| std::ffi::OsString::from(format!("{id}.log"));
        for id in &ids {
            names.remove(&name_of(id));
        }
        let mut query = JobQuery::new().queue(queue).limit(1_000).without_payloads();
        while !names.is_empty() {
            let page = store.search(query.clone()).await?;
            ids.extend(
                page.jobs.into_iter().map(|found| found.job.identity.id).filter(|id| names.remove(&name_of(id))),
            );
            if page.next.is_none() {
                break;
            }
            query = query.after(page.next);
        }
        Ok(ids)
    }
}

/// Reads a path on a thread that may block. Returns `None` if there is no such path.
async fn off_thread<T: Send + 'static>(
    path: Option<PathBuf>,
    read: fn(&Path) -> std::io::Result<T>,
) -> Result<Option<T>> {
    let Some(path) = path else { return Ok(None) };
    let place = path.display().to_string();
    match tokio::task::spawn_blocking(move || read(&path)).await.unwrap_or_else(|error| Err(error.into())) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        read => read.map(Some).map_err(|error| Error::Unavailable { place, why: error.to_string() }),
    }
}
