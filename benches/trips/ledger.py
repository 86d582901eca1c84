"""The ledger's contents, and ways to bring jobs into a state."""

from typing import Any

from .rig import PROCESSOR, Client, Contents

Job = dict[str, Any]

ROBOT = "robot"
BYTES = "application/octet-stream"
SUCCESS = {"outcome": "succeeded"}
FAILURE = {"outcome": "failed", "kind": "business", "message": "no such order"}
# Nothing comes due during a run.
SCHEDULE = {"schedule": "@every 1000h", "job": "work"}
LEASE, LATER = "3h", "5h"
LIMIT = {"by": "/tenant", "concurrency": 5}
MANY_JOBS = 200


class Queue:
    def __init__(self, client: Client, name: str) -> None:
        self.client, self.name, self.path = client, name, f"/queues/{name}"

    def post(self, route: str, **body: object) -> Any:
        return self.client.post(f"{self.path}/{route}", **body)

    def put(self, route: str, body: object) -> None:
        self.client.call("PUT", f"{self.path}/{route}", body)

    def add(self, *items: Job) -> list[Job]:
        return list(self.post("items", items=[item(**fields) for fields in items])["items"])

    def claim(self, count: int = 1) -> list[Job]:
        jobs = self.post("claim", robot=ROBOT, count=count, lease=LEASE)["items"]
        assert len(jobs) == count, f"{self.name} gave {len(jobs)} jobs instead of {count}"
        return list(jobs)

    def settle(self, jobs: list[Job], *outcomes: Job) -> None:
        """The jobs take the outcomes in turn."""
        settlements = [claim_of(job) | outcomes[index % len(outcomes)] for index, job in enumerate(jobs)]
        self.post("settle", robot=ROBOT, settlements=settlements)

    def ready(self, **fields: object) -> Job:
        return self.add({"key": "one", "lane": "lane", **fields})[0]

    def running(self) -> Job:
        self.ready()
        return self.claim()[0]

    def failed(self) -> Job:
        job = self.running()
        self.settle([job], FAILURE)
        return job

    def many_ready(self) -> None:
        self.add(*({"key": f"many-{number}", "unique": True, "lane": f"many-{number}"} for number in range(MANY_JOBS)))

    def many_failed(self) -> None:
        self.many_ready()
        self.settle(self.claim(MANY_JOBS), FAILURE)

    def failed_workflow(self, is_chain: bool = False) -> Job:
        """Returns its first job, whose failure has cancelled all the others."""
        rest = [{"ref": f"j{nth}", "after": [f"j{nth - 1 if is_chain else 0}"]} for nth in range(1, MANY_JOBS)]
        first = self.add({"ref": "j0"}, *rest)[0]
        self.settle(self.claim(), FAILURE)
        # Without maintenance, a claim passes the failure on.
        for _ in range(MANY_JOBS if is_chain else 1):
            self.post("claim", robot=ROBOT)
        return first

    def failed_children(self) -> None:
        parent = self.running()
        self.client.post(f"/jobs/{parent['id']}/children", **holder(parent), step="spawn", items=[item()] * MANY_JOBS)
        self.settle(self.claim(MANY_JOBS), FAILURE)

    def failed_families(self) -> None:
        """Failed parents, each with one failed child that has a key."""
        count = MANY_JOBS // 2
        self.add(*[item()] * count)
        parents = self.claim(count)
        for parent in parents:
            child = {**item(), "dedupKey": parent["id"], "whileLive": True}
            self.client.post(f"/jobs/{parent['id']}/children", **holder(parent), step="spawn", items=[child])
        self.settle(self.claim(count), FAILURE)
        self.settle(parents, FAILURE)

    def finished_pairs(self) -> Job:
        """Returns its first job, on which many pairs of jobs depend. All have succeeded."""
        pairs = MANY_JOBS // 5
        middle = [{"ref": f"middle-{number}", "after": ["first"]} for number in range(pairs)]
        first = self.add({"ref": "first"}, *middle, *({"after": [job["ref"]]} for job in middle))[0]
        for count in (1, pairs, pairs):
            self.settle(self.claim(count), SUCCESS)
        return first

    def imported(self) -> str:
        rows = "order\n" + "".join(f"{number}\n" for number in range(10))
        path = f"{self.path}/items?fileName=orders.csv&jobName=work"
        return str(self.client.call("POST", path, rows.encode(), "text/csv")["import"]["id"])

    def drain(self) -> str:
        return str(self.post("drains", processor=PROCESSOR)["id"])


def item(**fields: object) -> Job:
    return {"name": "work", "payload": {"tenant": "a", "note": "lorem ipsum"}, **fields}


def claim_of(job: Job) -> Job:
    return {"id": job["id"], "fence": job["fence"]}


def holder(job: Job) -> Job:
    return {"robot": ROBOT, "fence": job["fence"]}


def fill(client: Client, count: int) -> Contents:
    """Besides the `count` alike queues, there are five for three workflows, a parent job and an import."""
    queues = [Queue(client, f"jobs/q{number}") for number in range(count)]
    for number, queue in enumerate(queues):
        fill_queue(queue, number)
    orders = Queue(client, "transactions/orders")
    ids = {"import": orders.imported(), "drain": orders.drain()}
    ids["workflow"] = Queue(client, "jobs/workflow").failed_workflow()["id"]
    ids["chain"] = Queue(client, "jobs/chain").failed_workflow(is_chain=True)["id"]
    ids["pairs"] = Queue(client, "jobs/pairs").finished_pairs()["id"]
    return Contents([queue.name for queue in queues], ids | add_parent(Queue(client, "jobs/parent")))


def fill_queue(queue: Queue, number: int) -> None:
    """Two jobs have succeeded, two have failed, one runs, one is scheduled, and four are ready or wait in lanes."""
    jobs = [{"key": f"key-{index}", "unique": True, "lane": f"lane-{index % 5}"} for index in range(9)]
    queue.add(*jobs, {"runAt": LATER})
    queue.settle(queue.claim(5)[:4], SUCCESS, FAILURE)
    if number % 10 == 0:
        queue.put("limits/tenants", LIMIT)
    elif number % 10 == 1:
        queue.post("pause")
    elif number % 10 == 2:
        queue.put(f"schedules/schedule-{number}", SCHEDULE)


def add_parent(queue: Queue) -> dict[str, str]:
    """A running job with children, a step, a log and a file."""
    job = queue.running()
    path, post = f"/jobs/{job['id']}", queue.client.post
    post(f"{path}/children", **holder(job), step="spawn", items=[item()] * 10)
    post(f"{path}/steps", **holder(job), name="step", value=1)
    post(f"{path}/logs", **holder(job), text="line\n")
    file = queue.client.call("POST", f"{path}/attachments?name=a.txt&robot={ROBOT}&fence={job['fence']}", b"a", BYTES)
    return {"job": job["id"], "attachment": file["id"], "dependent": queue.add({"after": [job["id"]]})[0]["id"]}
