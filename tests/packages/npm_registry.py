"""An npm registry in memory, which holds one version of each package. It is enough for `publish` and `install`."""

import base64
import io
import json
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Manifest = dict[str, Any]


class Registry(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.packages: dict[str, tuple[Manifest, bytes]] = {}

    @classmethod
    @contextmanager
    def running(cls) -> Iterator["Registry"]:
        with cls() as registry:
            threading.Thread(target=registry.serve_forever, args=[0.01]).start()
            try:
                yield registry
            finally:
                registry.shutdown()

    def add_empty(self, manifest: Manifest) -> None:
        """Add a package that holds only its manifest."""
        content, tarball = json.dumps(manifest).encode(), io.BytesIO()
        with tarfile.open(fileobj=tarball, mode="w:gz") as tar:
            entry = tarfile.TarInfo("package/package.json")
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
        name, version = manifest["name"], manifest["version"]
        dist = {"tarball": f"{self.url}/{name}/-/{name}-{version}.tgz"}
        self.packages[name] = (manifest | {"dist": dist}, tarball.getvalue())


class _Handler(BaseHTTPRequestHandler):
    server: Registry

    def do_PUT(self) -> None:
        published = json.loads(self.rfile.read(int(self.headers["content-length"])))
        (manifest,) = published["versions"].values()
        (attachment,) = published["_attachments"].values()
        self.server.packages[manifest["name"]] = (manifest, base64.b64decode(attachment["data"]))
        self._answer(b"{}")

    def do_GET(self) -> None:
        name, _, file = self.path.removeprefix("/").partition("/-/")
        if name not in self.server.packages:
            self.send_error(404)
            return
        manifest, tarball = self.server.packages[name]
        version = manifest["version"]
        listing = {"name": name, "dist-tags": {"latest": version}, "versions": {version: manifest}}
        self._answer(tarball if file else json.dumps(listing).encode())

    def _answer(self, body: bytes) -> None:
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass
