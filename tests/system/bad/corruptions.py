"""Ways to falsify the evidence about bad jobs."""

from ..corruptions import caught_by
from . import checks


@caught_by(checks.a_bad_job_ends_with_its_true_cause)
def blame_a_lost_lease(run):
    run.bad[0]["exception"]["code"] = "lease-lost"


@caught_by(checks.a_bad_job_ends_with_its_true_cause)
def lose_a_bad_job(run):
    run.bad.pop()


@caught_by(checks.no_child_outlives_its_failed_job)
def spare_a_child(run):
    run.children[min(run.children)] = True
