"""A workflow passes through all four kinds of worker, and its values reach no dump, backup or log."""

import base64
import json
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

import pytest
from stage import HERE, Stage

import acta
from databases import database, with_psycopg
from support import BINARY, TIMEOUT, Server, eventually, run, spawn, tool
from support.postgres import program

MARKER = "confidential-4711"
PASSWORD = "bank-password-0815"
TENANT = "readable-north"
WRITERS = ("producer", "python", "typescript", "rust", "command")
KEYS = {writer: base64.b64encode(writer.encode().ljust(32, b".")).decode() for writer in WRITERS}

SCRIPTS = {
    "pay": """
        echo "out $PASSWORD"
        echo "err $PASSWORD" >&2
        if [ "$ACTA_PHASE" = 1 ]; then
            jq -c '{name: "book", payload: (.account += ">command")}' > "$ACTA_SPAWN_FILE"
        else
            jq .output "$ACTA_CHILDREN_FILE" > "$ACTA_RESULT_FILE"
        fi
    """,
    "book": 'jq .account > "$ACTA_RESULT_FILE"',
}
RESULT = {
    "steps": [MARKER, f"{MARKER} >python"],
    "review": {
        "step": f"{MARKER} >python >typescript",
        # The Rust worker's step removes the spaces.
        "approve": {"approval": {"by": MARKER}, "payment": f"{MARKER}>python>typescript>command"},
    },
}


def keys_of(writer):
    """As in the middle of a rotation: all have every key, but each encrypts with another."""
    return ",".join(dict.fromkeys([KEYS[writer], *KEYS.values()]))


def spellings(text):
    plain = text.encode()
    yield from (plain, plain.hex().encode(), plain.hex().upper().encode())
    # Within longer data, base64's groups of three bytes can start at any of three offsets.
    for rest in (plain, plain[1:], plain[2:]):
        yield base64.b64encode(rest[: len(rest) // 3 * 3])


def search(places, text):
    return {name for name, content in places.items() if any(form in content for form in spellings(text))}


def files_in(folder):
    return b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())


@pytest.fixture(params=["postgres", "sqlite"])
def postgres_url(request, stack):
    return stack.enter_context(database("postgres", None)) if request.param == "postgres" else None


@pytest.fixture
def stage(stack, tmp_path, postgres_url, monkeypatch):
    monkeypatch.delenv("ACTA_ENCRYPTION_KEYS", raising=False)
    monkeypatch.setenv("RUST_LOG", "debug")
    return Stage(stack, tmp_path, LoggedServer(tmp_path / "ledger", "--migrate", database_url=postgres_url))


class LoggedServer(Server):
    """Keeps its stdout and stderr in server.log, beside its root."""

    def __init__(self, root, *arguments, **options):
        self.log = root.with_name("server.log")
        super().__init__(root, *arguments, **options)

    def start(self):
        address = f"127.0.0.1:{self.port}"
        self.url = f"http://{address}"
        with self.log.open("w") as log:
            self.process = spawn([*self.command, "serve", "--listen", address, *self.arguments], stdout=log, stderr=log)
        eventually(lambda: '"url"' in self.log.read_text() or self.process.poll() is not None)
        assert self.process.poll() is None, self.log.read_text()


def start_workers(stage, ledger_url, token):
    for name, script in SCRIPTS.items():
        jobdef = {"name": name, "queue": "jobs/payments", "command": ["sh", "-ec", script]}
        jobdef["secrets"] = {"PASSWORD": {"env": "BANK_PASSWORD"}}
        (stage.folder / f"{name}.json").write_text(json.dumps(jobdef))
    grants = ["--grant", "consume=jobs/payments", "--grant", "add=jobs/payments"]
    restricted = json.loads(run(*stage.server.command, "tokens", "create", "payments", *grants))["token"]

    def start(kind, *command, **env):
        with (stage.folder / f"{kind}.log").open("w") as log:
            return stage.spawn(command, env={"ACTA_ENCRYPTION_KEYS": keys_of(kind), **env}, stdout=log, stderr=log)

    example = tool(Path(BINARY).parent / "examples/encryption", "run `cargo build --all-features --examples`")
    remote = ["--server", stage.server.url, "--queue", "jobs/payments", "--robots", "1", "--jobdefs", "."]
    settings = {"ACTA_TOKEN": restricted, "ACTA_ENCRYPTION_READABLE": "/tenant", "BANK_PASSWORD": PASSWORD}
    return [
        start("python", sys.executable, HERE / "encrypted.py", ACTA_TOKEN=token),
        start("typescript", tool("node"), HERE / "encrypted.mjs", ACTA_TOKEN=token),
        start("rust", example, ledger_url),
        start("command", BINARY, "worker", *remote, **settings),
    ]


def stored_jobs(client):
    return client._http.request("GET", "/jobs")["items"]


def run_workflow(client, workers, postgres_url):
    def waiting_for_approval():
        assert [worker.args for worker in workers if worker.poll() is not None] == []
        jobs = stored_jobs(client)
        assert [job["exception"] for job in jobs if job.get("exception")] == []
        approvals = (client.job(job["id"]) for job in jobs if job["name"] == "approve")
        return next((job.id for job in approvals if job.state == "waiting"), None)

    orders, payload = client.queue("plain/orders"), {"tenant": TENANT, "account": MARKER}
    if postgres_url:
        with with_psycopg(postgres_url) as connection:
            order = orders.enqueue_in(connection, payload, name="order")
    else:
        order = orders.enqueue(payload, name="order")
    client.signal(eventually(waiting_for_approval), "approved", {"by": MARKER})
    return client.result(order.id, TIMEOUT)


def copy_sqlite(stage, path):
    # First, because another connection may empty the write-ahead log, which has the rows' earlier versions.
    files = files_in(path.parent)
    run(*stage.server.command, "backup", stage.folder / "backup")
    with closing(sqlite3.connect(path, timeout=TIMEOUT)) as connection:
        dump = "\n".join(connection.iterdump()).encode()
    return {"files": files, "dump": dump, "backup": files_in(stage.folder / "backup")}


def test_no_dump_backup_or_log_has_a_value_of_the_workflow(stage, postgres_url):
    sqlite_path = stage.folder / "ledger/acta.db"
    token = stage.server.token("application", "producer,robot,operator")
    encryption = acta.Encryption(keys_of("producer"), readable=["/tenant"])
    client = stage.stack.enter_context(acta.Client(stage.server.url, token=token, middleware=[encryption]))
    workers = start_workers(stage, postgres_url or f"sqlite:{sqlite_path}", token)
    assert run_workflow(client, workers, postgres_url) == RESULT

    jobs = stored_jobs(client)
    assert [job["payload"]["tenant"] for job in jobs] == [TENANT] * len(WRITERS)
    assert len({job["payload"]["acta.encrypted"].split(".")[1] for job in jobs}) == len(WRITERS)
    logs = {job["name"]: client.logs(job["id"]).encode() for job in jobs}
    assert search(logs, "out ***") == search(logs, "err ***") == {"pay"}

    if postgres_url:
        copies = {"dump": run(program("pg_dump"), postgres_url).encode()}
    else:
        copies = copy_sqlite(stage, sqlite_path)
    assert search(copies, TENANT) == set(copies)

    # A process that is killed would not flush its output.
    for process in [*workers, stage.server.process]:
        process.terminate()
        process.wait(TIMEOUT)
    places = copies | logs | {path.name: path.read_bytes() for path in stage.folder.glob("*.log")}
    for secret in (MARKER, PASSWORD, *KEYS.values()):
        assert search(places, secret) == set(), secret


@pytest.mark.parametrize("encode", [bytes, base64.b16encode, base64.b64encode])
def test_the_search_finds_an_encoded_value_at_any_offset(encode):
    places = {offset: encode(f"{'x' * offset}{MARKER}x".encode()) for offset in range(3)}
    assert search(places, MARKER) == set(places)
