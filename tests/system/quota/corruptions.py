"""Ways to falsify the evidence about the shared limit."""

from ..corruptions import caught_by
from . import checks


@caught_by(checks.shared_windows_hold)
def charge_half_the_cost(run):
    for job in run.sharing:
        job["cost"] *= 2


@caught_by(checks.shared_slots_hold)
def keep_the_shared_slots(run):
    for job in run.sharing:
        job["finishedAt"] = "2100-01-01T00:00:00.000Z"


@caught_by(checks.each_final_failure_is_reported_once)
def lose_a_report(run):
    run.reports.pop()


@caught_by(checks.each_final_failure_is_reported_once)
def repeat_a_report(run):
    run.reports.append(run.reports[0])
