"""Takes many programs through one worker, and gives their jobs what they wait for."""

import json
import time
from collections import Counter

from program_model import judge, walk
from stage import PLAYERS, QUEUE

import acta
from support import TIMEOUT

LANGUAGES = ["python", "blocking-python", "typescript", "rust"]


class Runner:
    def __init__(self, stage, language):
        self.stage, self.language = stage, language.removeprefix("blocking-")
        self.job_name = "program" if language == self.language else "blocking-program"
        self.signals_sent, self.added = Counter(), 0

    def start_worker(self, concurrency=8):
        """Its log, which has a traceback for each planned failure, goes to a file."""
        command = [*PLAYERS[self.language], "work", json.dumps({"queue": QUEUE, "concurrency": concurrency})]
        return self.stage.spawn_logged(command, env={"ACTA_LEDGER": self.stage.ledger})

    def add(self, payloads, max_attempts=20):
        options = {"name": self.job_name, "max_attempts": max_attempts, "backoff": "none", "lease": 600}
        items = [{"key": f"k{self.added + nth}", "payload": each, **options} for nth, each in enumerate(payloads)]
        self.added += len(items)
        return [job.id for job in self.stage.queue.enqueue_many(items)]

    def post(self, path, **body):
        return self.stage.client._http.request("POST", path, body)

    def events(self, job):
        return (self.stage.folder / f"{job.key}.events").read_text().splitlines()

    def stopped(self):
        """The key, id and fence of each run that waits at its stop."""
        return [file.name.split()[:3] for file in self.stage.folder.glob("* stopped")]

    def let_go(self, key, id, fence):
        (self.stage.folder / f"{key} {id} {fence} stopped").unlink()
        (self.stage.folder / f"{key}.go").touch()

    def release_stopped(self):
        """The worker learns of this only at its next call, so it can save nothing more, as after a crash."""
        for key, id, fence in self.stopped():
            job = self.stage.client.job(id).raw
            if "claimedBy" in job:
                release = {"id": id, "fence": int(fence), "outcome": "release"}
                self.post(f"/queues/{QUEUE}/settle", robot=job["claimedBy"], settlements=[release])
            self.let_go(key, id, fence)

    def send_signals(self, job):
        """The signals of one name carry 1, 2, 3 and so on."""
        for name in {each["signal"] for each in walk(job.payload["program"]) if each["do"] == "signal"}:
            if name.startswith("go"):
                self.signals_sent[job.id, name] += 1
                try:
                    self.stage.client.signal(job.id, name, self.signals_sent[job.id, name])
                except acta.ApiError:
                    # An earlier signal has ended it since it was listed.
                    if self.stage.client.job(job.id).state not in ("succeeded", "failed", "cancelled"):
                        raise

    def run_now(self, ids):
        self.post("/jobs/bulk/postpone", ids=ids, runAt="0s")

    def end_waits(self):
        if sleeping := [job.id for job in self.stage.queue.find(status="scheduled")]:
            self.run_now(sleeping)
        for job in self.stage.queue.find(status="waiting"):
            if job.raw.get("wait", {}).get("signal") != "acta.children":
                self.send_signals(job)

    def run(self, until_stopped=False):
        """Returns once every job has ended. With `until_stopped`, a job may instead wait at its stop."""
        left, deadline = None, 0
        while unfinished := self.stage.unfinished():
            if unfinished != left:
                left, deadline = unfinished, time.monotonic() + TIMEOUT
            assert time.monotonic() < deadline, self.describe_unfinished()
            if not until_stopped:
                self.release_stopped()
            elif self.count_stopped() == unfinished == self.stage.unfinished():
                return
            self.end_waits()
            time.sleep(0.05)

    def count_stopped(self):
        """A wait in another branch can end a stopped run, and its job then goes on."""
        runs = [(self.stage.client.job(id), int(fence)) for _, id, fence in self.stopped()]
        return sum(job.state in ("claimed", "running") and job.raw["fence"] == fence for job, fence in runs)

    def describe_unfinished(self):
        jobs = self.stage.queue.find(name=self.job_name)
        return next((self.describe(job) for job in jobs if job.state not in ("succeeded", "failed")), "a child hangs")

    def describe(self, job):
        return "\n".join(
            [
                f"payload: {json.dumps(job.payload)}",
                f"{job.state}: {job.failure.message if job.state == 'failed' else job.output}",
                f"endings: {self.stage.endings(job)}",
                f"events: {', '.join(event.removeprefix('at ') for event in self.events(job))}",
            ]
        )

    def fault_of(self, job):
        kinds = {operation["do"] for operation in walk(job.payload["program"])}
        children = len(list(self.stage.client.children(job.id))) if "spawn" in kinds else 0
        has_log = "report" in kinds and self.language != "rust"
        log = self.stage.get(f"/jobs/{job.id}/logs")["text"] if has_log else None
        try:
            judge(job, self.events(job), children, log)
        except AssertionError as error:
            return f"{error}\n{self.describe(job)}"
        return None

    def judge(self, ids):
        """Compares each job with the model, and returns the jobs."""
        found = {job.id: job for job in self.stage.queue.find(name=self.job_name)}
        faults = [fault for id in ids if (fault := self.fault_of(found[id]))]
        assert not faults, f"{len(faults)} of {len(ids)} jobs are wrong. The shortest:\n{min(faults, key=len)}"
        return [found[id] for id in ids]
