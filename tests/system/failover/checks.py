"""The guarantees of a failover, beyond those of every run."""

from ..checks import check
from ..history import grouped
from .faults import FAILOVERS

# The manual's time for replacing a silent connection.
MAX_LAG_S = 30


@check
def every_failover_moves_the_primary(run):
    for kind in {fault.__name__ for fault in FAILOVERS} - {event["kind"] for event in run.all("failover")}:
        yield f"there was no {kind} of the primary"
    for event in run.all("failover"):
        (old, new), (before, after) = event["hosts"], event["timelines"]
        if old == new or after <= before:
            yield f"the {event['kind']} led from host {old} on timeline {before} to host {new} on timeline {after}"
    if not any(event["hosts"][0] == 0 for event in run.all("failover", kind="freeze")):
        yield "the first host in the URL was never frozen"


@check
def each_acknowledged_probe_is_stored_once(run):
    stored = grouped(run.all("probes-stored")[0]["items"], lambda item: item[0])
    for probe in run.all("probed"):
        if stored[probe["key"]] != [[probe["key"], probe["id"]]]:
            yield f"{probe} was acknowledged, but the ledger has {stored[probe['key']]}"


@check
def writes_resume_soon_after_the_database(run):
    for event in run.all("failover"):
        for who, seconds in (event["pauses"] | event["resumed"]).items():
            if (lag_s := seconds - event["database_s"]) > MAX_LAG_S:
                yield f"after the {event['kind']}, {who} resumed {lag_s:.1f} s later than the database"
        if event["rejoining"] > MAX_LAG_S:
            yield f"after the {event['kind']}, the node's return paused writes for {event['rejoining']:.1f} s"
