import gzip
import json
from collections.abc import Iterator
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from support import background
from support.postgres import Postgres

pytest.register_assert_rewrite("project")

from project import Project  # noqa: E402


@pytest.fixture(scope="session")
def postgres(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Postgres]:
    """Not the other suites' server, because these tests stop it."""
    with closing(Postgres(tmp_path_factory.mktemp("postgres") / "log")) as postgres:
        postgres.create()
        yield postgres


@pytest.fixture
def project(tmp_path: Path, postgres: Postgres) -> Iterator[Project]:
    with closing(Project(tmp_path, postgres)) as project:
        yield project


@pytest.fixture
def sentry_events(project: Project) -> Iterator[list[dict]]:
    """The events that the project sends to its `SENTRY_DSN`."""
    events = []

    class Sentry(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.read_body()
            envelope = gzip.decompress(body) if self.headers["Content-Encoding"] == "gzip" else body
            events.extend(item for item in map(json.loads, envelope.splitlines()) if "exception" in item)
            self.send_response(200)
            self.end_headers()

        def read_body(self) -> bytes:
            if length := self.headers["Content-Length"]:
                return self.rfile.read(int(length))
            # Node.js sends chunks.
            body = b""
            while size := int(self.rfile.readline(), 16):
                body += self.rfile.read(size)
                self.rfile.readline()
            self.rfile.readline()
            return body

    with HTTPServer(("127.0.0.1", 0), Sentry) as server:
        project.env["SENTRY_DSN"] = f"http://key@127.0.0.1:{server.server_port}/1"
        background(server.serve_forever)
        yield events
        server.shutdown()
