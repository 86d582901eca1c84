"""A real server, a proxy that disturbs its traffic, and helpers for waiting."""

import json
import os
import re
import subprocess
import threading
import time
from concurrent.futures import Future
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx

REPOSITORY = Path(__file__).resolve().parents[3]
BINARY = os.environ.get("ACTA_TEST_ORCHESTRATOR", REPOSITORY / "target/debug/orchestrator")
# Only a failing test waits this long.
TIMEOUT = 60


def eventually(condition):
    deadline = time.monotonic() + TIMEOUT
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.02)
    return value


def background(function):
    future = Future()

    def target():
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=target, daemon=True).start()
    return future


def run(*command, cwd=None, status=0, **env):
    done = subprocess.run(command, cwd=cwd, env=os.environ | env, capture_output=True, text=True, timeout=300)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout


def check_guide(python, url):
    guide = (REPOSITORY / "docs/PYTHON.md").read_text(encoding="utf-8")
    examples = re.findall(r"```python\n(.*?)```\n\n```text\n(.*?)```", guide, re.DOTALL)
    assert len(examples) == guide.count("```python") > 0
    for code, output in examples:
        assert run(python, "-I", "-c", code, ACTA_URL=url) == output


class Server:
    def __init__(self, root):
        self.command = [BINARY, "--root", root, "--provider", "sqlite", "--json"]
        self.url = "http://127.0.0.1:0"
        self.start()

    def start(self):
        # Without maintenance only a claim takes over an expired lease, so a stalled test keeps its items.
        arguments = ["serve", "--no-maintenance", "--listen", self.url.removeprefix("http://")]
        self.process = subprocess.Popen([*self.command, *arguments], stdout=subprocess.PIPE)
        self.url = json.loads(self.process.stdout.readline())["url"]

    def close(self):
        self.process.kill()
        self.process.wait()
        self.process.stdout.close()

    def token(self, name, role):
        return json.loads(run(*self.command, "tokens", "create", name, "--role", role))["token"]


class Proxy(ThreadingHTTPServer):
    """Refuses the operations in `blocked`, and drops one response to each in `drop`."""

    def __init__(self, target):
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.upstream = httpx.Client(base_url=target, timeout=TIMEOUT)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.blocked, self.drop, self.seen = set(), set(), []
        background(lambda: self.serve_forever(0.02))

    def close(self):
        self.shutdown()
        self.server_close()
        self.upstream.close()


class Forwarder(BaseHTTPRequestHandler):
    def do_POST(self):
        proxy, operation = self.server, self.path.rpartition("/")[2]
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        proxy.seen.append(operation)
        if operation in proxy.blocked:
            self.send_error(503)
            return
        response = proxy.upstream.request(self.command, self.path, content=body, headers=dict(self.headers))
        if operation in proxy.drop:
            proxy.drop.remove(operation)
            return
        with suppress(ConnectionError):
            self.send_response(response.status_code)
            self.send_header("content-type", response.headers.get("content-type", ""))
            self.end_headers()
            self.wfile.write(response.content)

    do_GET = do_POST
