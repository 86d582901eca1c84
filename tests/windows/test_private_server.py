"""The private server, with this process as its client."""

import json
import os
import socket
import subprocess
from urllib.parse import urlsplit

from conftest import BINARY, LAUNCHER


def open_channel(ready):
    address = urlsplit(ready["url"])
    with socket.create_connection((address.hostname, address.port), timeout=300) as connection:
        channel = connection.makefile("rwb")
    headers = f"Host: acta\r\nAuthorization: Bearer {ready['token']}\r\nConnection: upgrade\r\nUpgrade: acta-channel"
    channel.write(f"GET /private/channel HTTP/1.1\r\n{headers}\r\n\r\n".encode())
    channel.flush()
    assert b" 101 " in channel.readline()
    while channel.readline().strip():
        pass
    return channel


def test_it_ends_with_its_client_and_takes_back_the_jobs(machine):
    def post(path, **fields):
        body, headers = json.dumps(fields), {"acta-worker": "0123456789abc", "content-type": "application/json"}
        channel.write(f"{json.dumps([1, 'POST', path, headers, len(body)])}\n{body}".encode())
        channel.flush()
        _, status, _, length = json.loads(channel.readline())
        assert status == 200
        return json.loads(channel.read(length))

    machine.environment |= {"ACTA_PARENT_PID": str(os.getpid())}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "encoding": "utf-8"}
    server = subprocess.Popen([*LAUNCHER, BINARY, "private-server"], env=machine.environment, **pipes)
    machine.processes.append(server)
    folder = f"Z:{machine.folder}" if LAUNCHER else str(machine.folder)
    request = {"url": "sqlite:.orchestrator/acta.db", "folder": folder, "release": machine.run("--version").split()[1]}
    print(json.dumps(request), file=server.stdin, flush=True)
    channel = open_channel(json.loads(server.stdout.readline()))

    post("/queues/jobs/work/items", items=[{"name": "work", "payload": 1}])
    assert len(post("/queues/jobs/work/claim", robot="r", lease="1h")["items"]) == 1
    channel.close()
    server.stdin.close()
    assert server.wait(timeout=300) == 0
    assert machine.states("jobs/work")["ready"] == 1
