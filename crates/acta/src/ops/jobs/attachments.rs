//! Uploading and reading the files of jobs, a chunk at a time.

use acta_core::interface::{Claimant, FileStep, FileWrite, RecordKind};
use acta_core::model::request_retention;
use acta_core::value::sha256;
use acta_core::{Attachment, AttachmentId, Error, FileName, JobId, Result};
use sha2::{Digest, Sha256};

use crate::Ledger;
use crate::internal::random_hex;
use crate::ops::claims::timed_out_holder;
use crate::ops::{Claims, Jobs, Queue};
use crate::records::Records;

/// The replacement file id of an idempotency key whose first id is past the retention period.
const LATER_IDS: Records<String> = Records::of(RecordKind::Request);

/// A file being uploaded to the ledger. Once it is finished, put its id in a new job's
/// [`attachments`](acta_core::Attributes::attachments), or [attach](Claims::attach) it as a result.
///
/// It is removed if no job takes it within a day.
#[derive(Debug)]
#[must_use = "nothing can use the file before `finish` is called"]
pub struct Upload {
    queue: Queue,
    id: AttachmentId,
    name: FileName,
    buffer: Vec<u8>,
    chunks: u32,
    size: u64,
    digest: Sha256,
    /// Whether a repeat would get the same id.
    is_keyed: bool,
}

impl Queue {
    /// Begins the upload of a file for a job of this queue.
    pub async fn upload(&self, name: FileName) -> Result<Upload> {
        let id = AttachmentId::new(&random_hex::<16>()?)?;
        self.write_file(&id, FileStep::Begin(name.clone())).await?;
        Ok(self.begun(id, name))
    }

    /// Like [`Queue::upload`], but repeating the upload under the same `key` gives the same id, for as long as a
    /// repeated [add](crate::ops::AddRequest::idempotent) is recognised.
    pub async fn upload_once(&self, name: FileName, key: &str) -> Result<Upload> {
        let (ledger, first) = (&self.ledger, sha256(format!("{} {key}", self.namespace))[..32].to_owned());
        let (record, retention) = (format!("file {first}"), request_retention(&self.config().await?).as_millis());
        loop {
            let later = LATER_IDS.get(ledger, &record).await?.map(|record| record.value);
            let id = AttachmentId::new(later.as_ref().unwrap_or(&first))?;
            let (begun, now) = (self.write_file(&id, FileStep::Begin(name.clone())).await?, ledger.clock().now());
            if later.is_some() || now.since_ms(begun.created_at) < retention {
                return Ok(Upload { is_keyed: true, ..self.begun(id, name) });
            }
            // The first id may belong to a job, so a new job could not take it.
            LATER_IDS.put(ledger, &record, None, &random_hex::<16>()?, now.plus_ms(retention)).await?;
        }
    }

    fn begun(&self, id: AttachmentId, name: FileName) -> Upload {
        Upload {
            queue: self.clone(),
            id,
            name,
            buffer: Vec::new(),
            chunks: 0,
            size: 0,
            digest: Sha256::new(),
            is_keyed: false,
        }
    }

    pub(crate) async fn write_file(&self, id: &AttachmentId, step: FileStep) -> Result<Attachment> {
        self.ledger.store().write_file(FileWrite::new(self.namespace.clone(), id.clone(), step)).await
    }
}

impl Upload {
    /// The id that the file will have.
    pub fn id(&self) -> &AttachmentId {
        &self.id
    }

    /// Adds bytes to the file. After an error, begin again.
    pub async fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        self.size += bytes.len() as u64;
        Attachment::check_size(self.name.as_str(), self.size)?;
        self.digest.update(bytes);
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(Attachment::CHUNK_BYTES - self.buffer.len()));
            self.buffer.extend_from_slice(now);
            bytes = later;
            if self.buffer.len() == Attachment::CHUNK_BYTES {
                self.flush().await?;
            }
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        if !self.buffer.is_empty() {
            self.queue.write_file(&self.id, FileStep::Chunk(self.chunks, std::mem::take(&mut self.buffer))).await?;
            self.chunks += 1;
        }
        Ok(())
    }

    /// Completes the file, unless its SHA-256 digest differs from the `expected` one, in hexadecimal.
    pub async fn finish(mut self, expected: Option<&str>) -> Result<Attachment> {
        let digest = hex::encode(self.digest.clone().finalize());
        if let Some(expected) = expected.filter(|expected| !expected.eq_ignore_ascii_case(&digest)) {
            let why = format!("is not the digest of the {} bytes that arrived; send the file again", self.size);
            self.discard().await;
            return Err(Error::invalid("sha256", expected, why));
        }
        self.flush().await?;
        self.queue.write_file(&self.id, FileStep::Finish(self.size, digest)).await
    }

    /// Frees the storage now, rather than in a day. An upload with a key is kept, because a repeat may have started.
    pub async fn discard(self) {
        if !self.is_keyed
            && let Err(error) = self.queue.write_file(&self.id, FileStep::Discard).await
        {
            tracing::debug!(%error, "an abandoned upload stays until it expires");
        }
    }
}

impl Claims {
    /// Begins the upload of a result. A claim that could not attach it is refused before anything is sent.
    pub async fn upload(&self, job: &JobId, claimant: &Claimant, name: FileName) -> Result<Upload> {
        let claim = (job.clone(), claimant.clone());
        let begun = self.0.ledger.perform().upload(self.0.namespace.clone(), name.clone(), claim).await?;
        Ok(self.0.begun(begun.id, name))
    }

    pub(crate) async fn check_claim(&self, job: &JobId, claimant: &Claimant) -> Result<()> {
        let checked = acta_core::rules::files::check_claim(&*self.0.ledger.jobs().outline(job).await?, claimant);
        if checked.is_err() && timed_out_holder(&self.0.ledger, job, claimant).await?.is_some() {
            return Ok(());
        }
        checked
    }

    /// Attaches a finished upload as a result of a job's latest claim, which may already have settled, or of a
    /// timed-out claim. It replaces any result of that claim with the same name.
    pub async fn attach(&self, id: &JobId, claimant: Claimant, upload: &AttachmentId) -> Result<Attachment> {
        let attached = self.0.write_file(upload, FileStep::Attach(id.clone(), claimant.clone())).await;
        if let Some(fence) = claimant.fence
            && attached.as_ref().is_err_and(Error::is_lease_lost)
            && !self.0.ledger.is_remote()
            && timed_out_holder(&self.0.ledger, id, &claimant).await?.is_some()
        {
            return self.0.write_file(upload, FileStep::AttachLate(id.clone(), fence)).await;
        }
        attached
    }
}

/// The content of an attachment.
#[derive(Debug)]
pub struct Download {
    ledger: Ledger,
    job: JobId,
    attachment: Attachment,
    next: u32,
    digest: Sha256,
}

impl Jobs {
    /// A job's files: its inputs, then the results of each claim, by name.
    pub async fn attachments(&self, id: &JobId) -> Result<Vec<Attachment>> {
        self.ledger.store().attachments(id.clone()).await
    }

    /// Starts reading one of a job's files.
    pub fn download(&self, id: &JobId, attachment: &Attachment) -> Download {
        let (ledger, job, attachment) = (self.ledger.clone(), id.clone(), attachment.clone());
        Download { ledger, job, attachment, next: 0, digest: Sha256::new() }
    }
}

impl Download {
    /// Returns the next chunk. The last chunk is returned only if the whole file matches its digest. If the ledger is
    /// unavailable, the call can be repeated.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>> {
        let Attachment { id, name, sha256, .. } = &self.attachment;
        if self.next == self.attachment.chunks() {
            return Ok(None);
        }
        let bytes = self.ledger.store().file_chunk(Some(self.job.clone()), id.clone(), self.next).await?;
        self.digest.update(&bytes);
        if self.next + 1 == self.attachment.chunks() && hex::encode(self.digest.clone().finalize()) != *sha256 {
            let why = "does not match its digest; restore the ledger from a backup, or add the job again".into();
            return Err(Error::Unreadable { place: format!("the file {name} of {}", self.job), why });
        }
        self.next += 1;
        Ok(Some(bytes))
    }
}
