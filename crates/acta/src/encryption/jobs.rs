//! Which values of a job are encrypted, and what becomes of a job whose values cannot be decrypted.

use std::borrow::Cow;

use acta_core::interface::{Action, Amendment, Failure, Interruption, JobUpdate, Outcome, Restart};
use acta_core::model::steps::StepName;
use acta_core::model::{EndReason, FailureKind, JobSpec};
use acta_core::value::envelope::{Envelope, MEMBER, is_encrypted};
use acta_core::{Error, Job, JobId, Json, Name, Result, Span};
use acta_store::health::Recurring;
use indexmap::IndexMap;
use serde_json::value::RawValue;

use super::{Encryption, MISSING_KEY, SUBJECT};
use crate::ops::JobAction;

impl Encryption {
    #[doc(hidden)]
    pub fn encrypt_jobs(&self, jobs: &mut [JobSpec]) -> Result<()> {
        let encrypt =
            |(index, job): (_, &mut JobSpec)| self.encrypt_payload(&mut job.payload).map_err(|error| error.at(index));
        jobs.iter_mut().enumerate().try_for_each(encrypt)
    }

    pub(crate) fn encrypt_output(&self, id: &JobId, outcome: &mut Outcome) -> Result<()> {
        if let Outcome::Succeeded(Some(output)) = outcome { self.encrypt(id.as_str(), output) } else { Ok(()) }
    }

    /// Like [`Encryption::encrypt_output`], and turns an error into the job's failure.
    pub(crate) fn encrypt_outcome(&self, id: &JobId, outcome: &mut Outcome) {
        if let Err(error) = self.encrypt_output(id, outcome) {
            *outcome = crate::error::unstorable(&error);
        }
    }

    pub(crate) fn encrypt_update(&self, id: &JobId, update: &mut JobUpdate) -> Result<()> {
        if let JobUpdate::Step { name, value } = update { self.encrypt_step(id, name, value) } else { Ok(()) }
    }

    pub(crate) fn encrypt_step(&self, id: &JobId, name: &str, value: &mut Json) -> Result<()> {
        if StepName::parse(name).has_application_value() {
            self.encrypt(&format!("{id} {name}"), value)
        } else {
            Ok(())
        }
    }

    /// Each event has its own scope, or equal tokens would have equal ciphertext.
    pub(crate) fn encrypt_event(&self, id: &JobId, (fence, number): (u64, u64), value: &mut Json) -> Result<()> {
        if self.has_keys() { self.encrypt(&format!("{id} event {fence} {number}"), value) } else { Ok(()) }
    }

    /// The checked name and the stored payload of a signal that a transaction sends.
    #[allow(dead_code, reason = "only the features for drivers use it")]
    pub(crate) fn signal(&self, id: &JobId, name: &str, payload: &impl serde::Serialize) -> Result<(Name, Json)> {
        let text = serde_json::to_string(payload).map_err(|error| crate::ledger::unwritable("payload", &error))?;
        let mut payload = Json::new(text)?;
        self.encrypt(id.as_str(), &mut payload)?;
        Ok((Name::new("signal", name)?, payload))
    }

    pub(crate) fn encrypt_action(&self, id: &JobId, mut action: JobAction) -> Result<JobAction> {
        match &mut action {
            JobAction::Operate(Action::Signal { payload, .. })
            | JobAction::Amend(Amendment::SignalOnce { payload, .. }) => {
                self.encrypt(id.as_str(), payload)?;
            }
            JobAction::Amend(
                Amendment::Edit { payload, .. }
                | Amendment::EditWithKey { payload, .. }
                | Amendment::Restart(Restart { payload: Some(payload), .. }),
            ) => {
                self.encrypt_payload(payload)?;
            }
            _ => {}
        }
        Ok(action)
    }

    /// Decrypts the payload and the output. A value that cannot be decrypted stays as it is.
    pub(crate) fn decrypt_job(&self, job: &mut Job) -> Result<()> {
        let decrypt = |value: &mut Json| self.decrypt(value).map(|plain| *value = plain);
        decrypt(&mut job.identity.payload).and(job.detail.output.as_mut().map_or(Ok(()), decrypt))
    }

    /// The job as a search sees it. What cannot be decrypted loses its ciphertext, which would match by chance.
    pub(crate) fn searchable<'j>(&self, job: &'j Job) -> Cow<'j, Job> {
        if !job.detail.output.iter().chain([&job.identity.payload]).any(is_encrypted) {
            return Cow::Borrowed(job);
        }
        let mut job = job.clone();
        for value in job.detail.output.iter_mut().chain([&mut job.identity.payload]) {
            let (Ok(readable) | Err(readable)) = self.readable_value(value);
            *value = readable;
        }
        Cow::Owned(job)
    }

    /// Decrypts a value. If that fails, `Err` holds its readable members.
    pub(crate) fn readable_value(&self, value: &Json) -> Result<Json, Json> {
        let plain = self.decrypt(value).unwrap_or_else(|_| value.clone());
        let Some(Envelope { mut readable, .. }) = Envelope::of(&plain) else { return Ok(plain) };
        readable.insert(MEMBER.into(), RawValue::NULL);
        Err(Json::trusted(serde_json::to_string(&readable).unwrap_or_default()))
    }

    /// Decrypts a step, or the signal that it has logged.
    pub(crate) fn decrypt_step(&self, name: &str, value: &Json) -> Result<Json> {
        if matches!(StepName::parse(name), StepName::Entry(_))
            && let Ok(mut entry) = serde_json::from_str::<IndexMap<String, Json>>(value.as_str())
            && let Some(payload) = entry.get_mut("payload").filter(|payload| is_encrypted(payload))
        {
            *payload = self.decrypt(payload)?;
            return Ok(Json::trusted(serde_json::to_string(&entry).unwrap_or_default()));
        }
        self.decrypt(value)
    }
}

/// The outcome of a claimed job, if `error` says that one of its values cannot be decrypted.
pub fn undecrypted(error: &Error, job: &Job) -> Option<Outcome> {
    static LEFT: Recurring = Recurring::new("leaving an encrypted job for a worker that has its key");
    match error {
        Error::Conflict { why, code: Some(MISSING_KEY), .. } => {
            LEFT.warn(&format_args!("{}: {why}", job.identity.id));
            Some(Interruption::new(EndReason::MissingKey, why).into())
        }
        Error::Invalid { what: SUBJECT, why, .. } => Some(Outcome::Failed(Failure {
            code: Some("undecryptable".into()),
            retry_after: Some(Span::from_millis(0)),
            ..Failure::new(FailureKind::Business, format!("a value of the job {why}"))
        })),
        _ => None,
    }
}
