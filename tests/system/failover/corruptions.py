"""Ways to falsify the evidence about failovers."""

from ..corruptions import caught_by
from . import checks


@caught_by(checks.every_failover_moves_the_primary)
def restart_the_primary_in_place(run):
    run.all("failover", kind="kill")[0]["hosts"] = [1, 1]


@caught_by(checks.every_failover_moves_the_primary)
def freeze_only_a_later_host(run):
    run.all("failover", kind="freeze")[0]["hosts"] = [1, 2]


@caught_by(checks.each_acknowledged_probe_is_stored_once)
def lose_a_probe(run):
    run.events.append({**run.all("probed")[0], "key": "lost"})


@caught_by(checks.each_acknowledged_probe_is_stored_once)
def store_a_repeated_probe_twice(run):
    run.all("probes-stored")[0]["items"].append([run.all("probed")[0]["key"], "another"])


@caught_by(checks.writes_resume_soon_after_the_database)
def stay_on_the_old_primary(run):
    event = run.all("failover")[0]
    event["pauses"]["server-1"] = event["database_s"] + checks.MAX_LAG_S + 1
