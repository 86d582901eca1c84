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


def manual_settings(servers, address):
    """The contents of the block `http`, for the servers at these URLs."""
    hosts = [url.removeprefix("http://") for url in servers]
    if len(hosts) == 1:
        page = (Path(REPOSITORY) / "docs/operations/server.md").read_text()
        [location] = re.findall(r"```nginx\n(.*?)```", page, re.DOTALL)
        return f"server {{ listen {address}; {location.replace('127.0.0.1:7878', hosts[0])} }}"
    example = (Path(REPOSITORY) / "examples/deploy/nginx.conf").read_text()
    example = re.sub(r"10\.0\.0\.(\d):7878", lambda match: hosts[int(match[1]) - 1], example)
    return re.sub(r"listen .*;", f"listen {address};", example)


class Nginx:
    def __init__(self, *servers):
        self.folder, self.port = Path(tempfile.mkdtemp(prefix="acta-nginx-")), reserve_port(self)
        self.url = f"http://127.0.0.1:{self.port}/acta"
        paths = " ".join(f"{kind}_temp_path {kind};" for kind in TEMPORARY_FILES)
        site = manual_settings(servers, f"127.0.0.1:{self.port}")
        settings = "daemon off; master_process off; pid pid; events {}"
        (self.folder / "nginx.conf").write_text(f"{settings} http {{ access_log off; {paths} {site} }}")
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
