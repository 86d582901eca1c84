"""The private server, with this process as its client."""

import json
import os
import subprocess
from urllib.request import Request, urlopen

from conftest import BINARY, LAUNCHER


def test_it_ends_with_its_client_and_takes_back_the_jobs(machine):
    def post(path, **body):
        headers = {"Authorization": f"Bearer {ready['token']}", "Acta-Worker": "0123456789abc"}
        request = Request(
            ready["url"] + path, json.dumps(body).encode(), headers | {"Content-Type": "application/json"}
        )
        with urlopen(request) as response:
            return json.load(response)

    machine.environment |= {"ACTA_PARENT_PID": str(os.getpid())}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
    server = subprocess.Popen([*LAUNCHER, BINARY, "private-server"], env=machine.environment, **pipes)
    machine.processes.append(server)
    folder = f"Z:{machine.folder}" if LAUNCHER else str(machine.folder)
    request = {"url": "sqlite:.orchestrator/acta.db", "folder": folder, "release": machine.run("--version").split()[1]}
    print(json.dumps(request), file=server.stdin, flush=True)
    ready = json.loads(server.stdout.readline())

    post("/queues/jobs/work/items", items=[{"name": "work", "payload": 1}])
    assert len(post("/queues/jobs/work/claim", robot="r", lease="1h")["items"]) == 1
    server.stdin.close()
    assert server.wait(timeout=300) == 0
    assert machine.states("jobs/work")["ready"] == 1
