"""A user's machine: an empty folder, and an environment without Rust or any `orchestrator`."""

import json
import os
import signal
import subprocess
import sys
import urllib.request
from contextlib import contextmanager

from support import REPOSITORY, tool

DIST = REPOSITORY / os.environ.get("ACTA_TEST_DIST", "dist")
EXAMPLE = REPOSITORY / "examples/invoices/job.json"
LEGAL = {"LICENSE-APACHE", "LICENSE-MIT", "THIRD-PARTY-NOTICES.txt"}

_PROGRAMS = ["awk", "cat", "dirname", "node", "npm", "sh", "sleep"]


def package(pattern):
    (path,) = DIST.glob(pattern)
    return path


def readme_program(language):
    return (REPOSITORY / "README.md").read_text().split(f"```{language}\n")[1].split("```")[0]


class Machine:
    def __init__(self, folder):
        self.folder = folder
        programs = folder / "programs"
        programs.mkdir()
        for name in _PROGRAMS:
            (programs / name).symlink_to(tool(name))
        self.env = {"PATH": str(programs), "HOME": str(folder), "TMPDIR": str(folder)}

    def run(self, *command, status=0, input="", **env):
        done = subprocess.run(command, cwd=self.folder, env=self.env | env, input=input, capture_output=True, text=True)
        assert done.returncode == status, done.stdout + done.stderr
        return done

    @contextmanager
    def start(self, *command):
        """Start a process in a group of its own, as a shell does."""
        options = {"cwd": self.folder, "env": self.env, "text": True, "start_new_session": True}
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options) as process:
            try:
                yield process
            finally:
                process.terminate()

    def virtual_environment(self):
        """Return the folder of its programs."""
        self.run(sys.executable, "-m", "venv", "--without-pip", "venv")
        return self.folder / "venv/bin"

    def pip_install(self, *arguments, **env):
        self.run(sys.executable, "-m", "pip", "--python", "venv", "install", "--no-compile", *arguments, **env)

    def npm(self, *arguments, registry):
        if not (self.folder / "package.json").exists():
            (self.folder / "package.json").write_text("{}")
        return self.run("npm", *arguments, "--no-audit", "--no-update-notifier", "--registry", registry)

    def check_example(self, orchestrator):
        job = json.loads(self.run(orchestrator, "--json", "run", EXAMPLE).stdout)
        assert job["output"] == {"invoices": 5, "customers": 3, "gross": "5285.84"}

    def check_demo(self, orchestrator):
        with self.start(orchestrator, "--json", "demo", "--listen", "127.0.0.1:0") as demo:
            url = json.loads(demo.stdout.readline())["url"]
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}/ui") as page:
                assert "<title>" in page.read().decode()
            assert list(self.folder.glob("acta-demo-*"))
            os.killpg(demo.pid, signal.SIGINT)
            assert demo.wait() == 0
        assert not list(self.folder.glob("acta-demo-*"))

    def script(self, name, text):
        path = self.folder / name
        path.write_text(text)
        path.chmod(0o755)
        return path
