"""The figures of whole processes: `doctor`, waiting, and the start of a job."""

import json
import statistics
import subprocess
import time
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial

from support import DEADLINE_S, background, spawn
from support.postgres_proxy import Trip

from .ledger import ROBOT, SUCCESS, Queue
from .rig import PROCESSOR, Client, Contents, Figure, Result, Rig, lowest

CLAIMED_QUEUES = 20
QUEUES_PER_WORKER = 100
WARM_UP_S, WATCH_S = 3, 6
# A process counts as started after a second with fewer trips than this.
STARTING_TRIPS, MAX_START_S = 30, 20
# A multiple of the periods of the frequent timers.
WINDOW_S = 2
WINDOW_STEP_S = 0.01
# No job in the ledger has this name, so workers find nothing to claim.
NAMES = [PROCESSOR]


def doctor(rig: Rig, _: Contents) -> Result:
    def run() -> None:
        done = subprocess.run([*rig.server.command, "doctor"], env=rig.environment, capture_output=True, text=True)
        # It exits with 1 because it reports the paused queues.
        assert done.returncode == 1 and "the queue is paused" in done.stdout, done.stdout + done.stderr

    return lowest(lambda: rig.count(run))


def start(rig: Rig, contents: Contents) -> Result:
    """From the add until the claim has its job, which is in the last of its queues. It includes the add's trips."""
    names = contents.queues[:CLAIMED_QUEUES]
    queues, last = [{"queue": name, "names": NAMES} for name in names], Queue(rig, names[-1])

    def one_round() -> list[Trip]:
        claim = background(lambda: rig.post("/claim", robot=ROBOT, queues=queues, wait="60s"))
        time.sleep(0.3)
        rig.wait_until_quiet()
        with rig.recording() as trips:
            last.add({"name": PROCESSOR})
            jobs = claim.result(DEADLINE_S)["items"]
        last.settle(jobs, SUCCESS)
        return trips

    return lowest(one_round, rounds=7)


@contextmanager
def alone(rig: Rig) -> Iterator[None]:
    """Stops the rig's own server, whose timers would be counted too."""
    rig.server.close()
    yield
    rig.server.start()


def each_second(rig: Rig) -> Result:
    """The median of a sliding window, which ignores rare timers and does not depend on where a second begins."""
    time.sleep(WARM_UP_S)
    # A process with many queues may still be starting.
    for _ in range(MAX_START_S):
        before = len(rig.proxy.trips)
        time.sleep(1)
        if len(rig.proxy.trips) - before < STARTING_TRIPS:
            break
    with rig.recording() as trips:
        began = time.monotonic()
        time.sleep(WATCH_S)
    times = sorted(trip.at - began for trip in trips)
    starts = [step * WINDOW_STEP_S for step in range(round((WATCH_S - WINDOW_S) / WINDOW_STEP_S))]
    counts = [bisect_left(times, start + WINDOW_S) - bisect_left(times, start) for start in starts]
    return Result(statistics.median_low(counts) / WINDOW_S, trips)


def idle_worker(rig: Rig, contents: Contents) -> Result:
    """Of all the workers that it takes to serve the queues."""
    with alone(rig), ExitStack() as cleanup:
        workers = []
        for first in range(0, len(contents.queues), QUEUES_PER_WORKER):
            jobdefs = rig.root / f"worker-{first}"
            jobdefs.mkdir()
            for queue in contents.queues[first : first + QUEUES_PER_WORKER]:
                name = queue.removeprefix("jobs/")
                (jobdefs / f"{name}.json").write_text(json.dumps({"name": name, "queue": name, "command": ["true"]}))
            command = [*rig.server.command, "worker", f"--jobdefs={jobdefs}"]
            workers.append(cleanup.enter_context(spawn(command, env=rig.environment, stdout=subprocess.DEVNULL)))
            cleanup.callback(workers[-1].terminate)
        result = each_second(rig)
        assert all(worker.poll() is None for worker in workers), "a worker has exited"
        return result


def idle_server(rig: Rig, _: Contents) -> Result:
    with alone(rig), closing(rig.serve(maintenance=True)):
        return each_second(rig)


def waiting_claims(rig: Rig, contents: Contents) -> Result:
    with alone(rig), closing(rig.serve(maintenance=True)) as server:
        claim = partial(Client(server.port).post, robot=ROBOT, names=NAMES, wait="60s")
        claims = [background(partial(claim, f"/queues/{name}/claim")) for name in contents.queues]
        result = each_second(rig)
        ended = [claim.exception() or claim.result() for claim in claims if claim.done()]
        assert not ended, f"{len(ended)} claims did not wait: {ended[0]}"
        return result


FIGURES = [
    Figure("doctor", doctor),
    Figure(f"from an add to a claim on {CLAIMED_QUEUES} queues", start),
    Figure("idle worker, each second", idle_worker),
    Figure("idle server, each second", idle_server),
    Figure("a waiting claim per queue, each second", waiting_claims),
]
