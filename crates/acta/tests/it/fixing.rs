//! Finding, grouping and correcting failures through the operations API.

use acta::ops::{Action, AddRequest, JobQuery, JobSpec, LimitRequest};
use acta::{FailureKind, JobId, Json, Outcome, State};
use acta_import::{Exported, ImportRequest, Importer};

use crate::common::failing::{Failing, QUEUE, failed, keyed, rejected};

#[tokio::test]
async fn failures_are_grouped_by_code_with_variants_and_each_is_a_filter() {
    let Failing { ledger, queue, .. } = &{
        let failing = Failing::new();
        let erp = |number: usize| {
            let status = if number < 1_000 { 500 } else { 404 };
            failed(
                FailureKind::Business,
                Some("erp"),
                format!("HTTP {status} after 30 s (request {:x})", number * 7_919),
            )
        };
        failing.run("a", 1_050, erp).await;
        failing.run("b", 3, rejected).await;
        failing.run("c", 2, |_| failed(FailureKind::System, Some("erp"), "down".into())).await;
        failing
    };
    let jobs = ledger.jobs();
    jobs.mark_handled(jobs.list(JobQuery::new().key("b-0")).await.unwrap().jobs[0].id()).await.unwrap();
    let failures = ledger.failures(&[queue.namespace().clone()]).await.unwrap();
    assert_eq!((failures.failed, failures.retrying, failures.handled), (1_052, 2, 1));
    let variants = failures.groups.iter().flat_map(|group| &group.variants);
    assert_eq!(
        variants.clone().map(|variant| (variant.message.as_str(), variant.count)).collect::<Vec<_>>(),
        [
            ("HTTP 500 after 30 s (request …)", 1_000),
            ("HTTP 404 after 30 s (request …)", 50),
            ("row … is wrong", 2),
            ("down", 2)
        ]
    );
    assert_eq!(failures.groups.iter().map(|group| group.is_retrying).collect::<Vec<_>>(), [false, false, true]);
    let groups = failures.groups.iter().map(|group| (&group.id, group.count));
    for (id, count) in groups.chain(variants.map(|variant| (&variant.id, variant.count))) {
        let mut found = 0;
        let count_one = |_| {
            found += 1;
            Ok(())
        };
        jobs.for_each(JobQuery::new().group(id), count_one).await.unwrap();
        assert_eq!(found, count, "{id}");
    }
    let restartable = jobs.select(JobQuery::new().state(State::Failed), &Action::Restart, |_| true).await.unwrap();
    assert_eq!(restartable.targets.len(), 1_052, "a bulk restart leaves out the handled job");
}

#[tokio::test]
async fn a_search_stops_at_its_budget_and_continues_from_its_cursor() {
    let Failing { ledger, queue, .. } = Failing::new();
    let large = JobSpec::new(Json::new(format!("\"{}\"", "x".repeat(1_000_000))).unwrap());
    let jobs = std::iter::once(keyed("k", r#""Needle""#)).chain(std::iter::repeat_n(large, 90)).collect();
    queue.add(AddRequest::new(jobs)).await.unwrap();
    let query = JobQuery::new().search("needle");
    let mut page = ledger.jobs().list(query.clone()).await.unwrap();
    assert!(page.jobs.is_empty() && page.scanned.unwrap().is_cut_short, "{:?}", page.scanned);
    let mut scanned = page.scanned.unwrap().jobs;
    while page.next.is_some() {
        page = ledger.jobs().list(query.clone().after(page.next)).await.unwrap();
        scanned += page.scanned.unwrap().jobs;
    }
    assert_eq!((page.jobs.len(), scanned, page.scanned.unwrap().is_cut_short), (1, 91, false));
    let selected = ledger.jobs().select(query.without_payloads(), &Action::Pause, |_| true).await.unwrap();
    assert_eq!(selected.targets.len(), 1, "an action covers every match");
}

#[tokio::test]
async fn only_open_failures_are_replaced_and_a_repeat_adds_nothing() {
    let failing = Failing::new();
    let (Failing { ledger, fixture, .. }, queue) = (&failing, importer(&failing));
    let open = failing.run("failed", 4, rejected).await;
    let twin = failing.run("failed", 1, rejected).await;
    failing.run("done", 1, |_| Outcome::Succeeded(None)).await;
    ledger.jobs().mark_handled(&open[3]).await.unwrap();
    queue.add(ImportRequest::new(vec![keyed("running", "1")])).await.unwrap();
    fixture.claim_one(QUEUE, "r").await;
    let rows = [
        ("failed-1", None, None),
        ("failed-1", None, Some("an earlier row")),
        ("failed-0", None, Some("several failed jobs")),
        ("failed-0", Some(twin[0].clone()), None),
        ("other", Some(open[2].clone()), Some("its key is not")),
        ("gone", Some(JobId::new("t-item-0-0000z").unwrap()), Some("no job with its id")),
        ("failed-3", None, Some("handled")),
        ("done-0", None, Some("succeeded")),
        ("running", None, Some("not finished")),
        ("new", None, None),
    ];
    let request = ImportRequest::new(rows.iter().map(|(key, ..)| keyed(key, "2")).collect())
        .replacing_failed(rows.iter().map(|(_, id, _)| id.clone().map(|id| Exported::new(id, None))).collect());
    let preview = queue.preview(&request).await.unwrap();
    assert_eq!((preview.new, preview.replaced, preview.skipped), (1, 2, 7));
    for ((key, _, why), item) in rows.iter().zip(queue.add(request.clone()).await.unwrap().items) {
        assert_eq!((item.created, item.replaced), (*key == "new", why.is_none() && *key != "new"), "{key}");
        assert!(item.skipped.as_deref().unwrap_or_default().contains(why.unwrap_or_default()), "{item:?}");
    }
    assert!(queue.add(request).await.unwrap().items.iter().all(|item| item.skipped.is_some()));
    let changed = ledger.jobs().list(JobQuery::new().oldest_first()).await.unwrap().jobs;
    let changed =
        changed.iter().filter(|job| job.payload().as_str() == "2").map(|job| job.item().key.unwrap().to_string());
    assert_eq!(changed.collect::<Vec<_>>(), ["failed-1", "failed-0", "new"]);

    let keyless =
        ImportRequest::new(vec![keyed("failed-2", "3"), JobSpec::new(Json::null())]).replacing_failed(Vec::new());
    assert!(queue.add(keyless).await.unwrap_err().to_string().contains("choose a key column"));
    assert_eq!(fixture.state(&open[2]).await, State::Failed);
}

fn importer(failing: &Failing) -> Importer {
    Importer::new(&failing.ledger, failing.queue.namespace())
}

/// Why each row was skipped, or whether it was replaced or is new.
async fn fates(failing: &Failing, request: ImportRequest) -> Vec<String> {
    let items = importer(failing).add(request).await.unwrap().items;
    let word = |is_replaced| if is_replaced { "replaced" } else { "new" }.to_owned();
    items.into_iter().map(|item| item.skipped.unwrap_or_else(|| word(item.replaced))).collect()
}

fn replacing(rows: &[(&str, &str, Option<&JobId>)]) -> ImportRequest {
    ImportRequest::new(rows.iter().map(|(key, payload, _)| keyed(key, payload)).collect())
        .replacing_failed(rows.iter().map(|(.., id)| id.map(|id| Exported::new(id.clone(), None))).collect())
}

async fn fail_again(Failing { fixture, .. }: &Failing) {
    fixture.pass(1);
    let job = fixture.claim_one(QUEUE, "r").await;
    fixture.settle(QUEUE, &job, rejected(0)).await.unwrap();
}

#[tokio::test]
async fn a_replacement_books_no_key_twice() {
    let failing = Failing::new();
    let copied = failing.run("copied", 1, rejected).await.remove(0);
    failing.run("copied", 1, |_| Outcome::Succeeded(None)).await;
    let twins = [failing.run("twin", 1, rejected).await.remove(0), failing.run("twin", 1, rejected).await.remove(0)];
    failing.fixture.configure(QUEUE, r#"{"uniqueKeys": true, "successRetention": "0s"}"#).await;
    failing.run("pruned", 1, |_| Outcome::Succeeded(None)).await;
    failing.fixture.configure(QUEUE, r#"{"successRetention": "0s"}"#).await;
    assert_eq!(failing.fixture.store.prune(QUEUE.parse().unwrap(), 10).await.unwrap().0, 1);
    let request = replacing(&[
        ("copied-0", "2", Some(&copied)),
        ("twin-0", "2", Some(&twins[0])),
        ("twin-0", "2", Some(&twins[1])),
        ("pruned-0", "2", None),
    ]);
    let expected = ["another job with its key has succeeded", "replaced", "an earlier row", "was pruned"];
    for (fate, expected) in fates(&failing, request).await.iter().zip(expected) {
        assert!(fate.contains(expected), "{fate}");
    }
    let repeated = importer(&failing).add(replacing(&[("new", "1", None), ("new", "2", None)])).await.unwrap_err();
    assert!(repeated.to_string().contains("in an earlier row too"), "{repeated}");
}

#[tokio::test]
async fn an_old_report_or_a_repeated_request_does_not_restart_a_later_failure() {
    let failing = Failing::new();
    let id = failing.run("k", 1, rejected).await.remove(0);
    let origin = Exported::new(id.clone(), failing.ledger.job(&id).await.unwrap().job.standing.finished_at);
    let report = ImportRequest::new(vec![keyed("k-0", "2")]).replacing_failed(vec![Some(origin)]);
    for request in [report, replacing(&[("k-0", "3", None)]).idempotent("key", "body")] {
        assert_eq!(fates(&failing, request.clone()).await, ["replaced"]);
        fail_again(&failing).await;
        assert!(fates(&failing, request).await[0].contains("has run again since"));
    }
    assert!(importer(&failing).add(replacing(&[("k-0", "4", None)]).idempotent("key", "other")).await.is_err());
    assert_eq!(failing.fixture.state(&id).await, State::Failed);
}

#[tokio::test]
async fn accidents_of_a_spreadsheet_are_refused_or_pointed_out() {
    let failing = Failing::new();
    importer(&failing).add(ImportRequest::new(vec![keyed("k", r#"{"n":123456789012,"zip":"007"}"#)])).await.unwrap();
    fail_again(&failing).await;
    for (payload, replaced, expected) in [
        ("null", 0, "none of the job's members"),
        (r#"{"payload.n":1}"#, 0, "none of the job's members"),
        (r#"{"n":1.23457E+11,"zip":"007"}"#, 0, "has rounded"),
        (r#"{"n":1}"#, 1, r#""zip" is removed in 1 item"#),
        (r#"{"n":"1","zip":"007"}"#, 1, r#""n" becomes text"#),
        (r#"{"n":1,"zip":"7"}"#, 1, "loses its leading zeros"),
        (r#"{"n":1,"zip":"008","more":1}"#, 1, ""),
    ] {
        let preview = importer(&failing).preview(&replacing(&[("k", payload, None)])).await.unwrap();
        let said: String = preview.skip_reasons.into_iter().map(|skip| skip.reason).chain(preview.warnings).collect();
        assert_eq!((preview.replaced, said.is_empty()), (replaced, expected.is_empty()), "{payload}");
        assert!(said.contains(expected), "{said}");
    }
}

#[tokio::test]
async fn a_preview_warns_of_rows_that_would_be_added_again() {
    let failing = Failing::new();
    failing.run("k", 2, rejected).await;
    let request =
        ImportRequest::new(vec![keyed("k-0", "1"), keyed("n", "1"), keyed("n", "1"), JobSpec::new(Json::null())]);
    let preview = importer(&failing).preview(&request).await.unwrap();
    assert!(preview.new == 4 && preview.warnings[0].contains("already has 1 of the first 3 keys"), "{preview:?}");
    failing.fixture.configure(QUEUE, r#"{"uniqueKeys": true}"#).await;
    for expected in [(3, 1), (1, 3)] {
        let preview = importer(&failing).preview(&request).await.unwrap();
        assert_eq!((preview.new, preview.skipped), expected);
        assert!(preview.warnings[0].contains("without a key are never deduplicated: 1"), "{preview:?}");
        importer(&failing).add(request.clone()).await.unwrap();
    }
}

#[tokio::test]
async fn a_limit_whose_pointer_matches_no_job_has_a_warning() {
    let Failing { queue, .. } = Failing::new();
    queue.add(AddRequest::new(vec![keyed("k", r#"{"Tenant": "a"}"#)])).await.unwrap();
    for (pointer, is_wrong) in [("/tenant", true), ("/Tenant", false)] {
        let mut request = LimitRequest::default();
        (request.by, request.concurrency) = (Some(pointer.into()), Some(1));
        queue.limits().update("fair", request).await.unwrap();
        assert_eq!(queue.limits().list().await.unwrap()[0].warning.is_some(), is_wrong);
    }
}
