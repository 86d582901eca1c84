import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from support import restore_signals

from .machine import Machine


def pytest_configure():
    restore_signals()


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


@pytest.fixture
def registry():
    """The URL of an empty registry. The test fails if an installer asks it for one of our names."""
    asked = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append(self.path)
            self.send_error(404)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
    assert [path for path in asked if "acta" in path] == []
