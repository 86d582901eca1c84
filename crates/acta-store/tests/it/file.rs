//! Files keep the rules.

use crate::common;

acta_testkit::conformance!(crate::common::files);

/// Whatever is done, in whatever order: files, SQLite and the specification give the same answers and hold the same items.
#[test]
fn random_operations_leave_the_same_ledger_as_the_specification() {
    let cases = acta_testkit::scaled(10, 1_000);
    acta_testkit::model::compare(&[common::files, common::sqlite], cases, 60);
}

#[test]
fn waves_under_limits_match_the_model() {
    acta_testkit::model::compare_waves(&[common::files], acta_testkit::scaled(1, 30), 6);
    acta_testkit::model::compare_waves(&[common::files], acta_testkit::scaled(1, 10), 200);
}
