"""A real nginx with the manual's settings, which a test can stop and start again at the same address."""

import re
import shutil
import socket
import tempfile
from pathlib import Path

from .processes import REPOSITORY, spawn, tool
from .server import reserve_port
from .waiting import wait_for

TEMPORARY_FILES = ["client_body", "fastcgi", "proxy", "scgi", "uwsgi"]


def manual_settings(servers):
    """The blocks `location` and `upstream`, for the servers at these URLs."""
    page = (Path(REPOSITORY) / "docs/operations/server.md").read_text()
    location, upstream = re.findall(r"```nginx\n(.*?)```", page, re.DOTALL)
    lines = "".join(f"server {url.removeprefix('http://')};" for url in servers)
    return location.replace("127.0.0.1:7878", "acta"), re.sub(r"(\s*server .*;)+", lines, upstream)


class Nginx:
    def __init__(self, *servers):
        self.folder, self.port = Path(tempfile.mkdtemp(prefix="acta-nginx-")), reserve_port(self)
        self.url = f"http://127.0.0.1:{self.port}/acta"
        location, upstream = manual_settings(servers)
        paths = " ".join(f"{kind}_temp_path {kind};" for kind in TEMPORARY_FILES)
        site = f"server {{ listen 127.0.0.1:{self.port}; {location} }}"
        settings = "daemon off; master_process off; pid pid; events {}"
        (self.folder / "nginx.conf").write_text(f"{settings} http {{ access_log off; {paths} {upstream} {site} }}")
        self.start()

    def start(self):
        self.process = spawn([tool("nginx"), "-p", self.folder, "-c", "nginx.conf", "-e", "stderr"])
        wait_for("nginx to listen", self.is_listening)

    def is_listening(self):
        assert self.process.poll() is None, "nginx has exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def stop(self):
        self.process.kill()
        self.process.wait()

    def close(self):
        self.stop()
        shutil.rmtree(self.folder)
