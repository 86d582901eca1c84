//! A file corrects the payloads of jobs that have saved steps.

use acta::ops::{JobSpec, Restart};
use acta::testing::TestLedger;
use acta::{Context, Job, JobError, Json, State, Worker};
use acta_import::{Exported, ImportRequest, Importer};
use serde::{Deserialize, Serialize};

use super::Effects;

#[derive(Serialize, Deserialize)]
struct Invoice {
    amount: u32,
}

impl Job for Invoice {
    const NAME: &'static str = "invoice";
    const QUEUE: &'static str = "plain/invoices";
}

/// Corrects a job that has failed after two steps. Returns what the import has said, and the effects after it.
async fn correct(amount: u32, choice: Restart) -> (Vec<String>, Vec<String>) {
    let (test, effects) = (TestLedger::new(), Effects::default());
    let of_handler = effects.clone();
    let worker = Worker::new(test.ledger(), Invoice::QUEUE).handle(move |_: Invoice, context: Context| {
        let effects = of_handler.clone();
        async move {
            effects.step(&context, "tax", 0).await?;
            effects.step(&context, "book", 0).await?;
            if context.fence() == 1 { Err(JobError::business("large", "the amount is too large")) } else { Ok(()) }
        }
    });
    let id = test.ledger().enqueue(&Invoice { amount: 100_000 }).await.unwrap().id;
    assert_eq!(test.finish(&[&worker], &id).await.unwrap().state, Some(State::Failed));
    let row = JobSpec::new(Json::new(format!(r#"{{"amount":{amount}}}"#)).unwrap());
    let request = ImportRequest::new(vec![row]).replacing_failed(vec![Some(Exported::new(id.clone(), None))]);
    let (queue, request) =
        (Importer::new(test.ledger(), &Invoice::QUEUE.parse().unwrap()), request.with_steps(&choice));
    let preview = queue.preview(&request).await.unwrap();
    let mut outcome = queue.add(request).await.unwrap();
    assert_eq!((preview.replaced == 1, &preview.warnings), (outcome.items[0].replaced, &outcome.warnings));
    test.run_all(&[&worker]).await.unwrap();
    outcome.warnings.extend(outcome.items.remove(0).skipped);
    (outcome.warnings, effects.0.lock().unwrap().split_off(2))
}

#[tokio::test]
async fn a_changed_payload_needs_a_choice_and_the_dry_run_agrees() {
    let choice = Restart::default;
    let cases: [(_, &[&str], &[&str]); 4] = [
        (choice(), &["its job has saved steps that used the old payload; say which of them to repeat"], &[]),
        (choice().keeping_steps(true), &[], &[]),
        (
            choice().keeping_steps(false),
            &[r#"these steps run again: "tax" in 1 job, "book" in 1 job"#],
            &["tax", "book"],
        ),
        (choice().from_step("book"), &[r#"these steps run again: "book" in 1 job"#], &["book"]),
    ];
    for (choice, expected_messages, expected_effects) in cases {
        let (messages, effects) = correct(1_000, choice).await;
        assert_eq!(messages, expected_messages);
        assert_eq!(effects, expected_effects);
    }
    let (messages, effects) = correct(1_000, choice().from_step("pay")).await;
    assert!(messages[0].ends_with("which are: tax, book") && effects.is_empty(), "{messages:?}");
}

#[tokio::test]
async fn an_unchanged_row_keeps_its_steps_whatever_the_choice() {
    assert_eq!(correct(100_000, Restart::default().keeping_steps(false)).await, (vec![], vec![]));
}
