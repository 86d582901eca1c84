//! The ledger as a whole: checks, backups, copies and upgrades.

use std::path::Path;

use acta_core::admin::checks;
use acta_core::interface::{Finding, Openness, QueueFilter};
use acta_core::{Error, Format, Process, Result, admin};

use crate::Ledger;
use crate::maintenance::admission::PROCESSES;

/// The operations on a ledger's storage. See [`Ledger::storage`].
#[derive(Clone, Debug)]
pub struct Storage(Ledger);

/// # Storage
impl Ledger {
    /// Checks, backs up and copies the ledger, and finalizes its upgrades.
    pub fn storage(&self) -> Storage {
        Storage(self.clone())
    }
}

impl Storage {
    /// Makes a write that leaves nothing behind. It fails if the storage is full, read-only or closed.
    pub async fn check_writable(&self) -> Result<()> {
        self.0.store().check_writable().await
    }

    /// The ledger's format, and the oldest one that it admits.
    pub async fn format(&self) -> Result<Format> {
        self.0.store().format().await
    }

    /// The processes that run a worker, server, scheduler, relay or drain. A killed one stays listed for up to 90 s.
    pub async fn processes(&self) -> Result<Vec<Process>> {
        let mut processes = PROCESSES.values(&self.0).await?;
        processes.sort_by(|one, other| (&one.host, one.pid).cmp(&(&other.host, other.pid)));
        Ok(processes)
    }

    /// Checks, without changing anything, that no process of an older format runs. The error names those that do.
    pub async fn check_finalize(&self) -> Result<()> {
        Process::check_none_older(&self.processes().await?, Format::CURRENT)
    }

    /// Ends an upgrade: the ledger stops admitting older formats, which turns on the features of this one and rules out
    /// a rollback. Running processes of an older format prevent that, unless `force` is set; they then exit.
    pub async fn finalize(&self, force: bool) -> Result<Format> {
        if self.format().await?.oldest < Format::CURRENT {
            if !force {
                self.check_finalize().await?;
            }
            self.0.store().finalize().await?;
            self.0.audit(format!("finalize format {}", Format::CURRENT)).await;
        }
        self.0.merge_shared_limits().await?;
        self.format().await
    }

    /// The number of jobs in all readable queues.
    pub async fn job_count(&self) -> Result<u64> {
        Ok(self
            .0
            .store()
            .queues(QueueFilter::default())
            .await?
            .queues
            .iter()
            .flat_map(|(_, counts)| counts.values())
            .sum())
    }

    /// Reads the whole ledger and returns what is wrong with it. `name` identifies the ledger in the findings, and
    /// `progress` gets the number of jobs in each part that is done.
    pub async fn check(&self, name: &str, progress: &(dyn Fn(u64) + Sync)) -> Result<Vec<Finding>> {
        let store = &**self.0.store();
        let mut findings = store.examine().await?;
        // A damaged ledger gets no trial write, and a closed one is reported below.
        if findings.is_empty()
            && let Err(error) = store.check_writable().await
            && !error.is_closed()
        {
            let fix = "free some disk space, or end the process that holds the ledger's lock";
            findings.push(Finding::new(name, format!("writes fail: {error}"), fix));
        }
        match checks::check_queues(store, self.0.clock().now(), progress).await {
            Ok(found) => findings.extend(found),
            Err(error) => findings.push(Finding::new("queues", error.to_string(), "fix the first finding")),
        }
        if let Ok(common) = store.common().await
            && let Err(Error::Closed { place, why }) = common.openness.check(name)
        {
            let fix = match common.openness {
                Openness::Arriving { .. } => "finish the copy, or abandon it with --give-up and delete this ledger",
                _ => "use the new ledger; this one is read-only",
            };
            findings.push(Finding::new(place, why, fix));
        }
        Ok(findings)
    }

    /// Writes a snapshot to `path`, which must not exist, while the ledger stays in use. Returns the errors of queue
    /// files that were copied but cannot be read. PostgreSQL has its own tools for this.
    pub async fn backup(&self, path: &Path) -> Result<Vec<Error>> {
        self.0.store().backup(path.into()).await?;
        Ok(self.0.store().queues(QueueFilter::default()).await?.unreadable)
    }

    /// Checks, without changing anything, that the ledger can be copied.
    pub async fn check_copy(&self) -> Result<()> {
        admin::check_copy_source(&**self.0.store(), self.0.clock().now()).await
    }

    /// Moves everything into an empty ledger and makes this one read-only. `names` are the two addresses. Returns the
    /// numbers of queues and jobs. Calling it again resumes an interrupted copy.
    pub async fn copy_to(
        &self,
        target: &Ledger,
        names: (&str, &str),
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<(usize, usize)> {
        admin::copy_with_progress(&**self.0.store(), &**target.store(), names, self.0.clock().now(), progress).await
    }

    /// Makes this ledger writable again after an unfinished copy. The target, if any, should be discarded.
    pub async fn abandon_copy(&self, target: Option<&Ledger>, names: (&str, &str)) -> Result<()> {
        admin::abandon_copy(&**self.0.store(), target.map(|target| &**target.store()), names).await
    }
}
