//! The calls about imports that `orchestrator --server` sends. They share a route with those of the library.

use acta::Ledger;
use acta::internal::CallerOps;
use acta::internal::remote::{self, Author, Host};
use acta::internal::rights::Rights;
use acta::ops::BulkOutcome;
use acta_core::interface::Restart;
use acta_core::model::JobSpec;
use acta_core::wire::{Wire, malformed};
use acta_core::{Name, Namespace, Result, wire_by_serde, wire_enums, wire_structs};
use futures_util::future::BoxFuture;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::matching::{Cell, SheetRow};
use crate::records::SourceFile;
use crate::records::conflicts::OpenConflicts;
use crate::records::repeats::Repeats;
use crate::{
    AddOutcome, AddPreview, Change, Conflict, Exported, Import, ImportMapping, ImportOps, ImportRequest, ImportTable,
    SkippedRow,
};

/// Runs an operation here, or on the server if the ledger is behind one.
#[derive(Clone, Copy)]
pub(crate) struct Performer<'l>(&'l Ledger);

pub(crate) fn perform(ledger: &Ledger) -> Performer<'_> {
    Performer(ledger)
}

type Origins = Option<Vec<Option<Exported>>>;

/// Generates both sides of each call that is a method of [`ImportOps`].
macro_rules! calls {
    ($($call:ident: $method:ident($($given:ident: $type:ty),*) -> $result:ty;)+) => {
        #[derive(Debug)]
        enum Call {
            $($call { $($given: $type),* },)+
            Add {
                queue: Namespace,
                jobs: Vec<JobSpec>,
                origins: Origins,
                key: (String, String),
                file: Option<SourceFile>,
                steps: Option<Restart>,
            },
            Preview { queue: Namespace, jobs: Vec<JobSpec>, origins: Origins, file: Option<SourceFile>, steps: Option<Restart> },
            Repeats { queue: Namespace, jobs: Vec<JobSpec>, origins: Origins, file: Option<SourceFile> },
        }

        wire_enums!(Call {
            $($call { $($given),* },)+
            Add { queue, jobs, origins, key, file, steps },
            Preview { queue, jobs, origins, file, steps },
            Repeats { queue, jobs, origins, file },
        });

        const NAMES: &[&str] = &[$(stringify!($call),)+ "Preview", "Repeats"];

        impl<'l> Performer<'l> {
            $(pub(crate) fn $method(self, $($given: $type),*) -> BoxFuture<'l, Result<$result>> {
                if self.0.is_remote() {
                    return Box::pin(self.send(Call::$call { $($given),* }));
                }
                Box::pin(async move { self.ops().$method($($given),*).await })
            })+
        }

        impl ImportOps<'_> {
            async fn answer(&self, call: Call) -> Result<Vec<u8>> {
                match call {
                    $(Call::$call { $($given),* } => remote::answer(Box::pin(self.$method($($given),*)).await),)+
                    Call::Add { queue, jobs, origins, key: (key, digest), file, steps } => {
                        let key = format!("{} {key}", self.rights.name());
                        let request = request(jobs, origins, file, steps).idempotent(&key, &digest);
                        remote::answer(Box::pin(self.add(&queue, request)).await)
                    }
                    Call::Preview { queue, jobs, origins, file, steps } => {
                        remote::answer(Box::pin(self.preview(&queue, &request(jobs, origins, file, steps))).await)
                    }
                    Call::Repeats { queue, jobs, origins, file } => {
                        remote::answer(Box::pin(self.repeats(&queue, &request(jobs, origins, file, None))).await)
                    }
                }
            }
        }

        #[cfg(test)]
        impl Call {
            /// Decodes a response to this call as the declared type, and encodes it again.
            fn rewrite(&self, answer: &str) -> Result<Vec<u8>> {
                match self {
                    $(Self::$call { .. } => remote::answer(Result::<$result>::decode(answer)?),)+
                    Self::Add { .. } => remote::answer(Result::<AddOutcome>::decode(answer)?),
                    Self::Preview { .. } => remote::answer(Result::<AddPreview>::decode(answer)?),
                    Self::Repeats { .. } => remote::answer(Result::<Repeats>::decode(answer)?),
                }
            }
        }
    };
}

calls! {
    Mapping: mapping(queue: Namespace) -> Option<ImportMapping>;
    RememberMapping: remember_mapping(queue: Namespace, mapping: ImportMapping) -> ();
    Tables: tables(queue: Namespace) -> Vec<ImportTable>;
    Imports: imports(only: Option<Namespace>, limit: usize) -> Vec<Import>;
    Import: import(id: String) -> Import;
    ImportRecord: import_record(id: String) -> Import;
    CancelImport: cancel_import(id: String) -> BulkOutcome;
    ImportConflicts: import_conflicts(id: String) -> Vec<Conflict>;
    HandleImport: handle_import(id: String) -> Import;
    OpenConflicts: open_conflicts() -> Vec<OpenConflicts>;
    HasUnnamedRows: has_unnamed_rows(queue: Namespace, name: Name) -> bool;
}

wire_by_serde!(Conflict, Import, ImportMapping, ImportTable, OpenConflicts, Repeats);

wire_structs! {
    Exported { id, finished_at }
    SourceFile { name, sha256, rows, table, assumes_no_key, repeats }
    SheetRow { line, cells, dropped, has_exact_key }
    Cell { member, text, read, fault }
    Change { index, key, member, before, after, kept }
    AddOutcome { items, warnings, import, conflicts, conflicts_in }
    AddPreview { new, replaced, skipped, skip_reasons, changes, conflicts, job_name, warnings, shown, starts_at_once }
    SkippedRow { reason, count, index, key }
}

fn request(jobs: Vec<JobSpec>, origins: Origins, file: Option<SourceFile>, steps: Option<Restart>) -> ImportRequest {
    let mut request = ImportRequest::new(jobs);
    (request.origins, request.file, request.steps) = (origins, file, steps);
    request
}

impl Performer<'_> {
    /// The operations with all rights, because the caller has direct access to the ledger.
    fn ops(self) -> ImportOps<'static> {
        ImportOps(CallerOps::new(crate::with_imports(self.0.clone()), Rights(None)))
    }

    async fn send<T: Wire>(self, call: Call) -> Result<T> {
        let is_repeatable = !matches!(call, Call::CancelImport { .. });
        remote::call(self.0, call, is_repeatable).await
    }

    pub(crate) async fn add(self, queue: Namespace, request: ImportRequest) -> Result<AddOutcome> {
        if !self.0.is_remote() {
            return self.ops().add(&queue, request).await;
        }
        let ImportRequest { jobs, key_and_digest, origins, steps, file, .. } = request;
        let key = remote::key_to_send(self.0, key_and_digest)?;
        self.send(Call::Add { queue, jobs, origins, key, file, steps }).await
    }

    pub(crate) async fn preview(self, queue: Namespace, request: &ImportRequest) -> Result<AddPreview> {
        if !self.0.is_remote() {
            return self.ops().preview(&queue, request).await;
        }
        let ImportRequest { jobs, origins, steps, file, .. } = request.clone();
        self.send(Call::Preview { queue, jobs, origins, file, steps }).await
    }

    pub(crate) async fn repeats(self, queue: Namespace, request: &ImportRequest) -> Result<Repeats> {
        if !self.0.is_remote() {
            return Box::pin(self.ops().repeats(&queue, request)).await;
        }
        let ImportRequest { jobs, origins, file, .. } = request.clone();
        self.send(Call::Repeats { queue, jobs, origins, file }).await
    }
}

/// Whether a message is one for [`answer`]. An `Add` is, if it comes from a file or replaces failed jobs.
pub fn is_call(message: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Add {
        file: Option<IgnoredAny>,
        origins: Option<IgnoredAny>,
    }
    // Every message starts with `[{"is":"NAME"`.
    match message.split(|byte| *byte == b'"').nth(3).unwrap_or_default() {
        b"Add" => serde_json::from_slice(message)
            .is_ok_and(|(add, IgnoredAny): (Add, _)| add.file.is_some() || add.origins.is_some()),
        name => NAMES.iter().any(|own| own.as_bytes() == name),
    }
}

/// Runs a request and returns the encoded response.
pub async fn answer(host: &Host, rights: Rights<'_>, message: &[u8]) -> Result<Vec<u8>> {
    let (call, author) = <(Call, Option<Author>)>::decode(str::from_utf8(message).map_err(malformed)?)?;
    ImportOps(host.ops(rights, author)?).answer(call).await
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// Whether `new` contains everything in `old`. It may have further fields.
    fn includes(new: &Value, old: &Value) -> bool {
        match (new, old) {
            (Value::Object(new), Value::Object(old)) => old.iter().all(|(name, old)| includes(&new[name], old)),
            (Value::Array(new), Value::Array(old)) => {
                new.len() == old.len() && new.iter().zip(old).all(|(new, old)| includes(new, old))
            }
            _ => new == old,
        }
    }

    #[test]
    fn the_recorded_messages_of_a_release_are_read_and_keep_their_fields() {
        let path = format!("{}/../../tests/releases/3b227ad/remote.jsonl", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).unwrap();
        let lines: Vec<_> = text.lines().collect();
        let own: Vec<_> = lines.chunks(2).filter(|pair| is_call(pair[0].as_bytes())).collect();
        assert!(own.len() > 3);
        for pair in own {
            let (request, mut written) = (<(Call, Option<Author>)>::decode(pair[0]).unwrap(), String::new());
            request.encode(&mut written);
            assert_eq!(written, pair[0]);
            let new = serde_json::from_slice(&request.0.rewrite(pair[1]).unwrap()).unwrap();
            assert!(includes(&new, &serde_json::from_str(pair[1]).unwrap()), "{}\nis now {new}", pair[1]);
        }
    }
}
