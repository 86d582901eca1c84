"""A ledger with a history, and the workers, server and producers that keep using it."""

import itertools
import json
import re
import signal
import subprocess
import threading
import time
from contextlib import closing
from http.client import HTTPConnection

from support import DEADLINE_S, ENVIRONMENT, Server, spawn, wait_for
from support.postgres import Postgres, sql

QUEUE = "jobs/work"
OLD_JOBS = {"postgres": 200_000, "sqlite": 200_000, "file": 50}
# A file ledger is rewritten by every call.
PAUSE_S = {"postgres": 0.03, "sqlite": 0.05, "file": 0.4}
JOB = 'read -r key || true; echo "$key" >>ran; sleep 0.02; echo output'


class Fleet:
    def __init__(self, provider, folder):
        self.provider, self.folder = provider, folder
        self.environment = {**ENVIRONMENT, "TS_QUEUE_PROVIDER": provider, "TMPDIR": str(folder)}
        self.postgres = Postgres(folder / "postgres.log") if provider == "postgres" else None
        self.owner = None
        self.processes, self.producers, self.failures = [], [], []
        # The keys that each producer has added, in order.
        self.added = {}
        self.stopping, self.server_lock = threading.Event(), threading.Lock()

    def create_empty(self, binary):
        if self.postgres:
            self.postgres.create()
            self.owner = self.environment["DATABASE_URL"] = self.postgres.url("postgres")
        self.cli(binary, "migrate")

    def create(self, binary, old_jobs=None):
        self.create_empty(binary)
        self.add_old_jobs(binary, old_jobs or OLD_JOBS[self.provider])
        # Under a backlog, two workers would keep four slots for themselves, and the third would never get a job.
        self.cli(binary, "limits", "set", "tenants", f"--queue={QUEUE}", "--concurrency=5")
        self.token = self.cli(binary, "tokens", "create", "shop", f"--grant=add={QUEUE}").stdout.strip()
        (self.folder / "job.json").write_text(json.dumps({"name": "work", "command": ["sh", "-c", JOB]}))
        (self.folder / "ran").touch()
        if self.postgres:
            # From here on, only migrations run as the owner.
            sql(self.owner, "CREATE ROLE shop LOGIN; SELECT acta.grant_to('shop')")
            self.environment["DATABASE_URL"] = self.owner.replace("user=postgres", "user=shop")

    def add_old_jobs(self, binary, count):
        for first in range(0, count, 50_000):
            rows = (f"{number}\n" for number in range(first, min(first + 50_000, count)))
            (self.folder / "old.csv").write_text("number\n" + "".join(rows))
            self.cli(binary, "buildout", "add", "--queue=jobs/old", "--from=old.csv")

    def command(self, binary, *arguments):
        is_owner = self.postgres and "migrate" in arguments
        return [binary, *arguments, *([f"--database-url={self.owner}"] if is_owner else [])]

    def cli(self, binary, *arguments, expected=0, **variables):
        options = {"cwd": self.folder, "env": self.environment | variables, "timeout": DEADLINE_S * 5}
        done = subprocess.run(self.command(binary, *arguments), capture_output=True, text=True, **options)
        assert expected is None or done.returncode == expected, f"{arguments}: {done.returncode}, {done.stderr}"
        return done

    def format_of(self, binary):
        return int(re.search(r"this release has format (\d+)", self.cli(binary, "migrate", "--dry-run").stderr)[1])

    def new_log(self, name):
        return self.folder / f"{name}-{len(self.processes)}.log"

    def watch(self, process, log):
        process.log = log
        self.processes.append(process)
        return process

    def start(self, binary, *arguments):
        log = self.new_log(arguments[0])
        with open(log, "w") as output:
            options = {"cwd": self.folder, "env": self.environment, "stdout": output, "stderr": output}
            return self.watch(spawn(self.command(binary, *arguments), **options), log)

    def start_worker(self, binary):
        """Returns once it has run a job."""
        worker = self.start(binary, "worker", f"--queue={QUEUE}", "--jobdefs=job.json", "--robots=2", "--json")
        wait_for("a worker's first job", lambda: worker.poll() is not None or "succeeded" in worker.log.read_text())
        assert worker.poll() is None, worker.log.read_text()
        return worker

    def start_server(self, binary, *flags):
        """Later requests go to this server."""
        log = self.new_log("serve")
        ledger = {"provider": self.provider, "database_url": self.owner if "--migrate" in flags else None}
        with open(log, "w") as errors:
            options = {"cwd": self.folder, "env": self.environment, "stderr": errors, "is_open": False}
            server = Server(".orchestrator", *flags, binary=binary, maintenance=True, **ledger, **options)
        with self.server_lock:
            self.server = server
        return self.watch(server.process, log)

    def stop(self, process):
        process.send_signal(signal.SIGTERM)
        assert process.wait(DEADLINE_S) == 0, process.log.read_text()

    def produce(self, binary):
        """Starts a producer for each way to enqueue. Each has a lane, and never repeats a call."""
        self.binary = binary
        for add in [self.add_by_http, self.add_by_command, *([self.add_by_sql] if self.postgres else [])]:
            self.producers.append(threading.Thread(target=self.keep_adding, args=[add]))
            self.producers[-1].start()

    def keep_adding(self, add):
        source = add.__name__.rpartition("_")[2]
        for number in itertools.count():
            if self.stopping.wait(PAUSE_S[self.provider]):
                return
            key = f"{source}-{number}"
            try:
                add(key, source if number % 2 else None)
                self.added.setdefault(source, []).append(key)
            except Exception as error:
                self.failures.append(f"{key}: {error!r}")

    def add_by_http(self, key, lane):
        body = json.dumps({"items": [{"name": "work", "payload": key, "lane": lane}]})
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        with self.server_lock, closing(HTTPConnection("127.0.0.1", self.server.port, timeout=DEADLINE_S)) as connection:
            connection.request("POST", f"/queues/{QUEUE}/items", body, headers)
            response = connection.getresponse()
            assert response.status < 300, response.read()

    def add_by_command(self, key, lane):
        flags = [f"--lane={lane}"] if lane else []
        self.cli(self.binary, "buildout", "add", f"--queue={QUEUE}", "--job-name=work", f'--payload="{key}"', *flags)

    def add_by_sql(self, key, lane):
        lane = f"'{lane}'" if lane else "NULL"
        enqueue = f"""SELECT acta.enqueue('{QUEUE}', '"{key}"', 'work', {lane}, dedup_key => '{key}')"""
        sql(self.environment["DATABASE_URL"], f"BEGIN; {enqueue}; SELECT pg_sleep(0.02); COMMIT;")

    def ran(self):
        return [json.loads(line) for line in (self.folder / "ran").read_text().split("\n")[:-1]]

    def run_some_jobs(self):
        before = len(self.ran())
        wait_for("jobs to run", lambda: self.failures or len(self.ran()) >= before + 10)
        assert not self.failures, self.failures

    def stop_producing(self):
        self.stopping.set()
        for producer in self.producers:
            producer.join()

    def close(self):
        self.stop_producing()
        for process in self.processes:
            process.kill()
            process.wait()
        if self.postgres:
            self.postgres.close()


def kill_after(process, seconds):
    """Returns whether the process had already ended well."""
    deadline = time.monotonic() + seconds
    while process.poll() is None and time.monotonic() < deadline:
        time.sleep(0.005)
    process.kill()
    assert process.wait() in (0, -signal.SIGKILL), process.log.read_text()
    return process.returncode == 0
