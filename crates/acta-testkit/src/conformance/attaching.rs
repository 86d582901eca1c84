//! Uploads and attachments.

use acta_core::interface::{Action, Claimant, Enqueued, FileStep, FileWrite, JobBatch, Outcome};
use acta_core::model::{Dedup, JobSpec};
use acta_core::value::sha256;
use acta_core::{Attachment, AttachmentId, FileName, Job, JobId, Result};

use crate::Fixture;
use crate::fixture::{json, label, namespace, new_job};

fn file_id(number: u8) -> AttachmentId {
    AttachmentId::new(&format!("{number:032x}")).unwrap()
}

fn with_files(numbers: &[u8]) -> JobSpec {
    let mut job = JobSpec::new(json("1"));
    job.attributes.attachments = numbers.iter().copied().map(file_id).collect();
    job
}

impl Fixture {
    async fn write(&self, path: &str, number: u8, step: FileStep) -> Result<Attachment> {
        self.store.write_file(FileWrite::new(namespace(path), file_id(number), step)).await
    }

    async fn upload(&self, path: &str, number: u8, name: &str, bytes: &[u8]) {
        self.write(path, number, FileStep::Begin(FileName::new(name).unwrap())).await.unwrap();
        for (nth, chunk) in (0..).zip(bytes.chunks(Attachment::CHUNK_BYTES)) {
            self.write(path, number, FileStep::Chunk(nth, chunk.into())).await.unwrap();
        }
        self.write(path, number, FileStep::Finish(bytes.len() as u64, sha256(bytes))).await.unwrap();
    }

    async fn add_specs(&self, path: &str, jobs: Vec<JobSpec>) -> Result<Vec<Enqueued>> {
        self.store.add(JobBatch::new(namespace(path), jobs)).await
    }

    async fn attach(&self, job: &Job, number: u8) -> Result<Attachment> {
        self.write("q", number, FileStep::Attach(job.identity.id.clone(), Claimant::fence(job.standing.fence))).await
    }

    /// The name, fence and content of each of a job's files.
    async fn contents(&self, job: &JobId) -> Vec<(String, Option<u64>, Vec<u8>)> {
        let mut contents = Vec::new();
        for file in self.store.attachments(job.clone()).await.unwrap() {
            let mut bytes = Vec::new();
            for nth in 0..file.chunks() {
                bytes.extend(self.store.file_chunk(Some(job.clone()), file.id.clone(), nth).await.unwrap());
            }
            contents.push((file.name.to_string(), file.fence, bytes));
        }
        contents
    }

    /// Whether a file's storage is free again: its id can then be used under another name.
    async fn is_freed(&self, number: u8) -> bool {
        while self.store.purge().await.unwrap() {}
        self.write("other", number, FileStep::Begin(FileName::new("probe").unwrap())).await.is_ok()
    }
}

/// A job is never claimable without its files, and a refused batch leaves its uploads usable.
pub async fn a_batch_takes_its_files_or_adds_nothing(fixture: Fixture) {
    let large: Vec<u8> = (0..=250).cycle().take(2 * Attachment::CHUNK_BYTES + 1).collect();
    fixture.upload("q", 1, "b.pdf", &large).await;
    fixture.upload("q", 2, "a.txt", b"").await;
    fixture.upload("q", 3, "B.PDF", b"x").await;
    fixture.write("q", 4, FileStep::Begin(FileName::new("unfinished").unwrap())).await.unwrap();
    for second in [4, 9, 1] {
        let error = fixture.add_specs("q", vec![with_files(&[1]), with_files(&[second])]).await.unwrap_err();
        assert!(error.is_invalid() && error.to_string().contains(file_id(second).as_str()), "{second}: {error}");
    }
    assert!(fixture.add_specs("q", vec![with_files(&[1, 3])]).await.unwrap_err().to_string().contains("two files"));
    assert!(fixture.add_specs("q", vec![with_files(&[2, 2])]).await.unwrap_err().is_invalid());
    assert_eq!(fixture.claim("q", "r", 9).await, []);
    let id = fixture.add_specs("q", vec![with_files(&[1, 2])]).await.unwrap().remove(0).id;
    assert_eq!(fixture.claim_one("q", "r").await.identity.attributes.attachments, [1, 2].map(file_id));
    assert_eq!(fixture.contents(&id).await, [("a.txt".into(), None, Vec::new()), ("b.pdf".into(), None, large)]);
}

/// No job gets at the file of another, and a duplicate leaves its upload untaken.
pub async fn an_upload_serves_one_job_of_its_queue(fixture: Fixture) {
    let keyed = |number| {
        let mut job = with_files(&[number]);
        job.dedup = Some(Dedup { key: label("k"), while_live: false });
        job
    };
    fixture.upload("q", 1, "one", b"1").await;
    fixture.upload("q", 2, "two", b"2").await;
    assert!(fixture.add_specs("elsewhere", vec![with_files(&[1])]).await.unwrap_err().is_invalid());
    let first = fixture.add_specs("q", vec![keyed(1)]).await.unwrap().remove(0).id;
    assert!(fixture.add_specs("q", vec![with_files(&[1])]).await.unwrap_err().is_invalid());
    assert!(!fixture.add_specs("q", vec![keyed(2)]).await.unwrap()[0].created);
    let second = fixture.add_specs("q", vec![with_files(&[2])]).await.unwrap().remove(0).id;
    assert_eq!(fixture.contents(&first).await, [("one".into(), None, b"1".into())]);
    assert!(fixture.store.file_chunk(Some(second), file_id(1), 0).await.unwrap_err().is_not_found());
}

/// Each step is safe to repeat, and a finished file cannot be changed.
pub async fn a_repeated_upload_step_changes_nothing(fixture: Fixture) {
    fixture.upload("q", 1, "f", b"first").await;
    let id = fixture.add_specs("q", vec![with_files(&[1])]).await.unwrap().remove(0).id;
    fixture.upload("q", 1, "f", b"first").await;
    fixture.write("q", 1, FileStep::Chunk(0, b"other".into())).await.unwrap();
    fixture.write("q", 1, FileStep::Discard).await.unwrap();
    assert!(fixture.write("q", 1, FileStep::Finish(5, sha256("other"))).await.unwrap_err().is_refused());
    fixture.pass(2 * 86_400);
    assert!(!fixture.is_freed(1).await);
    assert_eq!(fixture.contents(&id).await, [("f".into(), None, b"first".into())]);
    fixture.write("q", 2, FileStep::Begin(FileName::new("g").unwrap())).await.unwrap();
    for step in [
        FileStep::Finish(1, sha256("x")),
        FileStep::Chunk(1, vec![0]),
        FileStep::Chunk(200, vec![0]),
        FileStep::Chunk(0, vec![0; 1 << 20]),
    ] {
        assert!(fixture.write("q", 2, step).await.unwrap_err().is_invalid());
    }
}

/// A result replaces only one of its own claim.
pub async fn results_are_fenced_and_those_of_earlier_claims_stay(fixture: Fixture) {
    let id = fixture.add_one("q", new_job()).await;
    for (number, name) in [(1, "shot.png"), (2, "SHOT.png"), (3, "shot.png")] {
        fixture.upload("q", number, name, &[number]).await;
    }
    let first = fixture.claim_one("q", "r").await;
    fixture.attach(&first, 1).await.unwrap();
    fixture.settle("q", &first, Outcome::Release).await.unwrap();
    assert_eq!(fixture.attach(&first, 2).await, fixture.attach(&first, 2).await);
    let second = fixture.claim_one("q", "r").await;
    assert!(fixture.attach(&first, 3).await.unwrap_err().is_lease_lost());
    assert!(fixture.attach(&second, 2).await.unwrap_err().is_invalid());
    fixture.attach(&second, 3).await.unwrap();
    fixture.act("q", &id, Action::Cancel { force: true }).await.unwrap();
    fixture.act("q", &id, Action::Restart).await.unwrap();
    assert_eq!(
        fixture.contents(&id).await,
        [("SHOT.png".into(), Some(1), vec![2]), ("shot.png".into(), Some(2), vec![3])]
    );
    assert!(fixture.is_freed(1).await);
}

/// It lasts for a day, finished or not.
pub async fn an_upload_that_no_job_takes_expires(fixture: Fixture) {
    fixture.upload("q", 1, "finished", b"1").await;
    fixture.write("q", 2, FileStep::Begin(FileName::new("abandoned").unwrap())).await.unwrap();
    fixture.pass(86_399);
    assert!(!fixture.is_freed(1).await && !fixture.is_freed(2).await);
    fixture.pass(1);
    assert!(fixture.add_specs("q", vec![with_files(&[1])]).await.unwrap_err().is_invalid());
    fixture.pass(3_600);
    assert!(fixture.is_freed(1).await && fixture.is_freed(2).await);
}

/// The files of other jobs stay.
pub async fn files_go_with_a_pruned_job_and_a_deleted_queue(fixture: Fixture) {
    let mut ids = Vec::new();
    for (number, queue) in [(1, "q"), (2, "q"), (3, "gone")] {
        fixture.upload(queue, number, "input", &[number]).await;
        ids.push(fixture.add_specs(queue, vec![with_files(&[number])]).await.unwrap().remove(0).id);
    }
    let job = fixture.claim_one("q", "r").await;
    fixture.upload("q", 4, "result", b"4").await;
    fixture.attach(&job, 4).await.unwrap();
    fixture.done("q", &job).await;
    fixture.pass(31 * 86_400);
    fixture.store.prune(namespace("q"), 9).await.unwrap();
    fixture.store.delete_queue(namespace("gone"), true).await.unwrap();
    for (job, number) in [(&ids[0], 1), (&ids[0], 4), (&ids[2], 3)] {
        assert!(fixture.store.file_chunk(Some(job.clone()), file_id(number), 0).await.unwrap_err().is_not_found());
        assert!(fixture.is_freed(number).await, "{number}");
    }
    assert_eq!(fixture.store.jobs_with_attachments(namespace("q")).await, Ok(vec![ids[1].clone()]));
    assert_eq!(fixture.contents(&ids[1]).await, [("input".into(), None, vec![2])]);
}
