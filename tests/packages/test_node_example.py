"""examples/typescript, checked against the client's package and run as its README says."""

import json
import os
import shutil
from contextlib import ExitStack, closing
from http.client import HTTPConnection

from support import REPOSITORY, TIMEOUT, eventually
from support.postgres import Postgres

from .machine import DIST, package

# The build of the package has installed the example's other dependencies, so the test needs no registry.
TOOLS = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "tools"
INSTALLED = TOOLS / "package-typescript/clients/typescript/node_modules"


def install(machine, registry):
    machine.npm("install", *DIST.glob("*.tgz"), registry=registry)
    ignore = shutil.ignore_patterns("node_modules")
    shutil.copytree(REPOSITORY / "examples/typescript", machine.folder, ignore=ignore, dirs_exist_ok=True)
    manifest = json.loads((machine.folder / "package.json").read_text())
    wanted = manifest["dependencies"] | manifest["devDependencies"]
    assert wanted.pop("acta-client").endswith(package("acta-client-*.tgz").name)
    del wanted["typescript"]
    for name in wanted:
        link = machine.folder / "node_modules" / name
        link.parent.mkdir(exist_ok=True)
        link.symlink_to(INSTALLED / name)
    machine.run("node", INSTALLED / ".bin/tsc")


def test_the_shop_takes_fulfils_declines_and_mails_orders(machine, registry):
    install(machine, registry)
    machine.run("node", "--test", "src/trial.test.ts")
    with ExitStack() as stack:
        postgres = stack.enter_context(closing(Postgres(machine.folder / "postgres.log")))
        postgres.create()
        url = postgres.url("postgres")
        machine.env |= {"ACTA_URL": url, "DATABASE_URL": url, "PORT": "0"}
        for line in (machine.folder / "README.md").read_text().splitlines():
            if line.startswith("orchestrator "):
                machine.run("node_modules/.bin/orchestrator", *line.replace("10000", "2").split()[1:])
        web = stack.enter_context(machine.start("node", "src/web.ts"))
        address = web.stdout.readline().strip().removeprefix("listening on http://")

        def ask(method, path, body=None):
            with closing(HTTPConnection(address, timeout=TIMEOUT)) as connection:
                connection.request(method, path, body and json.dumps(body), {"x-request-id": "r-7"})
                response = connection.getresponse()
                return response.status, json.load(response)

        def order(cents):
            return ask("POST", "/orders", {"customer": "north", "cents": cents})[0]

        assert [order(200_000), order(1250)] == [201, 201]
        # The cap on the backlog is approximate.
        eventually(lambda: order(1) == 503)

        worker = stack.enter_context(machine.start("node", "src/worker.ts"))
        eventually(lambda: [ask("GET", f"/orders/{n}")[1]["status"] for n in (1, 2)] == ["failed", "confirmed"])
        worker.terminate()
        printed, _ = worker.communicate(timeout=TIMEOUT)
        assert worker.returncode == 0
        assert {"[r-7] order 1 failed: the card was declined", "[r-7] mailed R-2"} <= set(printed.splitlines())
