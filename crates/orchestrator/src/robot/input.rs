//! Encodes and decodes the job id and input passed to a job's process.

use acta_core::model::Identity;
use acta_core::value::pointer::has_value_at;
use acta_core::{Json, QueueConfig, Result};
use serde::Deserialize;

/// A job's own id and its input.
#[derive(Debug, PartialEq)]
pub(crate) struct JobInput {
    pub(crate) job_id: String,
    pub(crate) input: Json,
}

/// The payload of a job enqueued by `orchestrator run`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Payload {
    job_id: String,
    input: Json,
}

impl JobInput {
    /// The payload of a run. It is the unwrapped input if the queue's schema, limits or `fair_by` refer to the input.
    pub(crate) fn payload(&self, queue: &QueueConfig) -> Result<Json> {
        let wrapped = Json::new(format!(r#"{{"jobId":"{}","input":{}}}"#, self.job_id, self.input))?;
        let describes_input = queue.schema.as_ref().is_some_and(|schema| {
            let requires_id = schema["required"].as_array().is_some_and(|names| names.contains(&"jobId".into()));
            !requires_id && schema["properties"].get("input").is_none_or(|_| has_value_at(&self.input, "/input"))
        });
        let mut pointers = queue.limits.iter().flat_map(|limit| &limit.by).chain(&queue.fair_by);
        let reads_input = pointers.any(|at| has_value_at(&self.input, at) && !has_value_at(&wrapped, at));
        Ok(if describes_input || reads_input { self.input.clone() } else { wrapped })
    }

    /// Unwraps a job enqueued by `run`, recognised by a deduplication key equal to its job id. For any other job, the
    /// input is the whole payload and the job id is the item id.
    pub(crate) fn of(identity: &Identity) -> Self {
        let key = identity.dedup_key.as_ref().map(acta_core::Label::as_str);
        // Serde reads a struct from an array too.
        let is_object = identity.payload.as_str().starts_with('{');
        match serde_json::from_str::<Payload>(identity.payload.as_str()) {
            Ok(Payload { job_id, input }) if is_object && key == Some(&job_id) => Self { job_id, input },
            Ok(_) | Err(_) => Self { job_id: identity.id.to_string(), input: identity.payload.clone() },
        }
    }
}

#[cfg(test)]
mod tests {
    use acta_core::{JobId, Label, Timestamp};

    use super::*;

    fn given(payload: &str, key: Option<&str>) -> (String, String) {
        let identity = Identity {
            id: JobId::new("a-item-1").unwrap(),
            name: None,
            lane: None,
            key: None,
            dedup_key: key.map(|key| Label::new("key", key).unwrap()),
            payload: Json::new(payload).unwrap(),
            created_at: Timestamp::from_millis(0),
            backoff: None,
            lease: None,
            traceparent: None,
            attributes: std::sync::Arc::default(),
        };
        let JobInput { job_id, input } = JobInput::of(&identity);
        (job_id, input.to_string())
    }

    #[test]
    fn only_payloads_from_run_are_unwrapped() {
        let input = Json::new("{ \"total\": 1.10 }").unwrap();
        let run = JobInput { job_id: "job-a-1-2".into(), input };
        let text = run.payload(&QueueConfig::default()).unwrap().to_string();
        assert_eq!(given(&text, Some("job-a-1-2")), ("job-a-1-2".into(), "{ \"total\": 1.10 }".into()));
        let own = |text: &str| ("a-item-1".to_owned(), text.to_owned());
        assert_eq!(given(r#"["doc", 7]"#, Some("doc")), own(r#"["doc", 7]"#));
        for other in [&text, r#"{"jobId":"job-a-1-2","input":1,"more":2}"#, r#"{"input":1}"#, "[1, 2]", "null"] {
            assert_eq!(given(other, None), own(other));
            assert_eq!(given(other, Some("another key")), own(other));
        }
    }
}
