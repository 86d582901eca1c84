//! Conformance tests for PostgreSQL.

use crate::common;

acta_testkit::conformance!(
    #[ignore = "needs PostgreSQL"]
    crate::common::postgres
);

/// For any sequence of operations, PostgreSQL gives the same results and state as the reference model.
#[test]
#[ignore = "needs PostgreSQL"]
fn random_operations_leave_the_same_ledger_as_the_specification() {
    let cases = acta_testkit::scaled(40, 1_000);
    acta_testkit::model::compare(&[common::postgres], cases, 60);
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn waves_under_limits_match_the_model() {
    acta_testkit::model::compare_waves(&[common::postgres], acta_testkit::scaled(1, 30), 6);
    acta_testkit::model::compare_waves(&[common::postgres], acta_testkit::scaled(1, 10), 200);
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn random_operations_with_job_controls_agree_with_the_model() {
    acta_testkit::model::compare_controls(&[common::postgres], acta_testkit::scaled(30, 300), 60);
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn random_operations_with_a_breaker_agree_with_the_model() {
    acta_testkit::model::compare_breakers(&[common::postgres], acta_testkit::scaled(4, 100), 60);
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn random_operations_on_workflows_agree_with_the_model_and_end() {
    acta_testkit::model::compare_workflows(&[common::postgres], acta_testkit::scaled(12, 300), 40);
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn random_operations_under_shared_limits_agree_with_the_model() {
    acta_testkit::model::compare_quotas(&[common::postgres], acta_testkit::scaled(3, 100), 60);
}
