//! Conformance tests for the file store.

use crate::common;

acta_testkit::conformance!(crate::common::files);

/// For any sequence of operations, the file store, SQLite and the reference model give the same results and items.
#[test]
fn random_operations_leave_the_same_ledger_as_the_specification() {
    let cases = acta_testkit::scaled(60, 1_000);
    acta_testkit::model::compare(&[common::files, common::sqlite], cases, 60);
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn waves_under_limits_match_the_model() {
    acta_testkit::model::compare_waves(&[common::files], acta_testkit::scaled(1, 30), 6);
    acta_testkit::model::compare_waves(&[common::files], acta_testkit::scaled(1, 10), 200);
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn random_operations_with_job_controls_agree_with_the_model() {
    acta_testkit::model::compare_controls(&[common::files], acta_testkit::scaled(30, 300), 60);
}

#[test]
fn random_operations_with_a_breaker_agree_with_the_model() {
    acta_testkit::model::compare_breakers(&[common::files], acta_testkit::scaled(3, 100), 60);
}

#[test]
fn random_operations_on_workflows_agree_with_the_model_and_end() {
    acta_testkit::model::compare_workflows(&[common::files], acta_testkit::scaled(12, 300), 40);
}

#[test]
fn random_operations_under_shared_limits_agree_with_the_model() {
    acta_testkit::model::compare_quotas(&[common::files], acta_testkit::scaled(2, 100), 60);
}
