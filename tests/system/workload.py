"""The queues, limits and schedules, and the items that a seed stands for."""

import random
from pathlib import Path

LEASE_S = 2
MAX_ATTEMPTS = 3

# Library and HTTP workers compete for the first two queues, and the servers work the next two. The items of the last
# have files, and its workers reach the ledger only through a server.
QUEUES = "plain/mixed", "transactions/limited", "transactions/drained", "jobs/ticks", "transactions/scans"
MIXED, LIMITED, DRAINED, TICKS, SCANS = QUEUES
FED = MIXED, LIMITED, DRAINED
# It keeps no successes, so it has a client and a check of its own.
PRUNED = "transactions/pruned"
# Its items fail until they are corrected. It too has its own client and check.
CORRECTED = "transactions/corrected"

# It has a timeout, held lanes, turns and a limit, and likewise its own client and checks.
CONTROLLED = "plain/controlled"
TIMEOUT_S = 1

# Workflows span these two. Their clients and checks are in `flows`.
FLOWS = "plain/flows", "transactions/subflows"

# These two share a limit: its jobs at once, and its units within so many seconds. See `quota`.
SHARING = "plain/quota", "transactions/subquota"
SHARED_SLOTS, SHARED_WINDOWS = 2, {1: 5, 4: 14}

# The name of the jobs that only bulk actions touch. See `crowd`.
BULK = "bulk"

# Jobs at once for each tenant; and claims a second, with the burst.
CONCURRENCY = {LIMITED: 2}
RATES = {LIMITED: (10, 3), DRAINED: (20, 1)}

# Each fires every second, with this overlap policy and run time. The slow one has to skip ticks.
SCHEDULES = {"quick": ("allow", 0), "slow": ("skip", 1.2)}

# What a handler does on the first attempt, and on later ones.
BEHAVIOURS = {
    ("succeeded", "succeeded"): 14,
    ("system", "succeeded"): 3,
    ("system", "system"): 1,
    ("business", "business"): 2,
}


def name(queue):
    return queue.split("/")[1]


def flag(queue):
    return f"--queue={queue}"


def batch(seed, source, number, queue):
    """A source's nth batch. Each source has its own lanes, because concurrent producers have no order."""
    rng = random.Random(f"{seed} {source} {number}")
    # Longer jobs and fewer lanes make the limits the bottleneck.
    seconds, in_lanes = ([0, 0.2, 0.4], 0.3) if queue == LIMITED else ([0, 0.03, 0.15], 0.6)
    items = []
    for index in range(rng.randint(1, 4)):
        [(first, later)] = rng.choices(list(BEHAVIOURS), list(BEHAVIOURS.values()))
        payload = {"script": f"{rng.choice(seconds)} {first} {later}", "tenant": rng.choice("aab")}
        item = {"key": f"{source}-{number}-{index}", "name": name(queue), "payload": payload}
        if rng.random() < in_lanes:
            item["lane"] = f"{source}-{rng.randrange(3)}"
        if queue == MIXED:
            item["priority"] = rng.choice([10, 50, 90])
        items.append(item)
    return items


def controlled(number):
    """The nth batch of the controlled queue: a large and a small tenant, a lane with troubles, and a debounced job."""

    def item(role, index, tenant, **fields):
        payload = {"role": role, "tenant": f"{tenant}-{number}", "batch": number}
        return {"key": f"{role}-{number}-{index}", "payload": payload, **fields}

    items = [item("large", index, "large") for index in range(4)] + [item("small", 0, "small")]
    items += [item(role, 0, "lane", lane="ordered") for role in ("hangs", "fails", "follows")]
    return [*items, item("debounced", 0, "debounced", dedupKey="latest", onDuplicate="replace")]


def is_kept(item):
    """Whether an item of the pruned queue fails."""
    return item["payload"]["tenant"] == "b"


def corrected(item):
    """The payload with which an item of the corrected queue succeeds. Those that `is_kept` are marked as handled."""
    return item["payload"] | {"corrected": True}


def jobdef(job, queue, role, **fields):
    command = ["sh", str(Path(__file__).with_name("job.sh")), role]
    policy = {"lease": f"{LEASE_S}s", "maxAttempts": MAX_ATTEMPTS}
    return {"name": job, "queue": name(queue), "command": command, "cwd": "..", **policy, **fields}


def jobdefs():
    """Yields each jobdef with the role that runs it."""
    for queue, role in (MIXED, "library"), (LIMITED, "library"), (DRAINED, "server"), (SCANS, "remote"):
        yield role, jobdef(name(queue), queue, role)
    for job, (overlap, seconds) in SCHEDULES.items():
        script = {"script": f"{seconds} succeeded succeeded"}
        yield "server", jobdef(job, TICKS, "schedule", schedule="@every 1s", overlap=overlap, input=script)
