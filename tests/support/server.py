"""A real server, which a test can stop and start again at the same address."""

import json
import socket
import subprocess
import weakref

from .processes import BINARY, run, spawn, tool
from .waiting import DEADLINE_S, background


def reserve_port(owner):
    """Keeps a port as long as `owner` exists, so that no other test can answer in place of a server that is down.

    Linux gives a bound port to nobody who asks for a free one. With SO_REUSEADDR the server may still listen on it.
    """
    holder = socket.socket()
    weakref.finalize(owner, holder.close)
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder.getsockname()[1]


class Server:
    """`orchestrator serve` with `arguments`, on the ledger in `root` or at `database_url`.

    Unless it `is_open`, it admits only its secret. `options` are those of `Popen`.
    `command` runs other commands on the same ledger.
    """

    def __init__(
        self,
        root,
        *arguments,
        binary=BINARY,
        provider="sqlite",
        database_url=None,
        maintenance=False,
        is_open=True,
        **options,
    ):
        tool(binary, "run `cargo build`, or set ACTA_TEST_ORCHESTRATOR")
        ledger = ["postgres", "--database-url", database_url] if database_url else [provider]
        self.command = [binary, "--root", root, "--provider", *ledger, "--json"]
        # Without maintenance only a claim takes over an expired lease, so a stalled test keeps its items.
        self.arguments = [*arguments] if maintenance else [*arguments, "--no-maintenance"]
        self.arguments += ["--allow-anonymous"] if is_open else []
        self.options = options
        self.port = reserve_port(self)
        self.start()

    def start(self):
        """Returns once the server listens."""
        command = [*self.command, "serve", "--listen", f"127.0.0.1:{self.port}", *self.arguments]
        self.process = spawn(command, stdout=subprocess.PIPE, **self.options)
        output = self.process.stdout
        line = background(output.readline).result(DEADLINE_S)
        assert b'"url"' in line, f"{command} did not start: {line}"
        self.url = json.loads(line)["url"]
        # A full pipe would block the server.
        background(output.read).add_done_callback(lambda _: output.close())

    def close(self):
        self.process.kill()
        self.process.wait()

    def token(self, name, role):
        return json.loads(run(*self.command, "tokens", "create", name, "--role", role))["token"]
