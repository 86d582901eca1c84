//! Conformance tests for SQLite.

use crate::common;

acta_testkit::conformance!(crate::common::sqlite);

/// For any sequence of operations, SQLite gives the same results and state as the reference model.
#[test]
fn random_operations_leave_the_same_ledger_as_the_specification() {
    let cases = acta_testkit::scaled(150, 3_000);
    acta_testkit::model::compare(&[common::sqlite], cases, 60);
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn waves_under_limits_match_the_model() {
    acta_testkit::model::compare_waves(&[common::sqlite], acta_testkit::scaled(1, 30), 6);
    acta_testkit::model::compare_waves(&[common::sqlite], acta_testkit::scaled(1, 10), 200);
}

#[test]
#[ignore = "slow; runs in ./test full"]
fn random_operations_with_job_controls_agree_with_the_model() {
    acta_testkit::model::compare_controls(&[common::sqlite], acta_testkit::scaled(100, 1000), 60);
}

#[test]
fn random_operations_with_a_breaker_agree_with_the_model() {
    acta_testkit::model::compare_breakers(&[common::sqlite], acta_testkit::scaled(10, 300), 60);
}

#[test]
fn random_operations_on_workflows_agree_with_the_model_and_end() {
    acta_testkit::model::compare_workflows(&[common::sqlite], acta_testkit::scaled(60, 3_000), 40);
}

#[test]
fn random_operations_under_shared_limits_agree_with_the_model() {
    acta_testkit::model::compare_quotas(&[common::sqlite], acta_testkit::scaled(8, 300), 60);
}
