"""The bad jobs' programs, and when they are added."""

from contextlib import suppress
from pathlib import Path

from ..history import record
from ..workload import SCANS, TIMEOUT_S, jobdef, name

# Each one's script, and the code of its failure.
KINDS = {
    "hangs": ("exec sleep 600", "timeout"),
    "kills-itself": ("kill -9 $$", "killed-by-signal-9"),
    "floods": ('yes "$(printf %050000d 0)" | head -n 400; exit 4', "exit-code-4"),
    "leaves-a-child": ("sleep 600 & echo $! >> children; exit 3", "exit-code-3"),
}
FAULTS_PER_JOB = 4


def jobdefs():
    for kind, (script, _) in KINDS.items():
        yield "remote", jobdef(kind, SCANS, "remote", command=["sh", "-c", script], maxAttempts=1)


def add_before_fault(cluster, number):
    """A round of faults meets every kind."""
    if number % FAULTS_PER_JOB:
        return
    kind = list(KINDS)[number // FAULTS_PER_JOB % len(KINDS)]
    item = {"key": f"bad-{number}", "name": kind, "payload": {}, "lane": f"sender-{name(SCANS)}-0", "maxAttempts": 1}
    if kind == "hangs":
        item["timeout"] = f"{TIMEOUT_S}s"
    cluster.api.call(f"/queues/{SCANS}/items", {"items": [item]}, item["key"])
    record(cluster.folder, "added-bad", key=item["key"])


def children(folder):
    path = folder / "children"
    return {pid: is_sleeping(pid) for pid in path.read_text().split()} if path.exists() else {}


def is_sleeping(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:2] == ["sleep", "600"]
    return False
