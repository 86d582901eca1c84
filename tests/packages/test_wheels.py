"""The wheels, installed as docs/start/install.md says."""

import subprocess
import sys
import zipfile

import pytest

from .machine import DIST, LEGAL, package, readme_program

START_SERVER = "from acta.testing import Server\nwith Server() as server: print(server.url)"


@pytest.fixture(scope="module")
def dependencies(tmp_path_factory):
    """The wheels that the client depends on. Only this step uses the real index."""
    folder = tmp_path_factory.mktemp("dependencies")
    client = package("acta_client-*.whl")
    subprocess.run([sys.executable, "-m", "pip", "download", "--quiet", "--dest", folder, client], check=True)
    (folder / client.name).unlink()
    return folder


def test_the_wheels_run_the_readme_the_example_the_demo_and_the_test_server(machine, registry, dependencies):
    programs = machine.virtual_environment()
    machine.pip_install("--index-url", registry, "--find-links", dependencies, *DIST.glob("*.whl"))
    machine.check_example(programs / "orchestrator")
    machine.check_demo(programs / "orchestrator")

    # The environment is not activated, and the PATH offers another program of that name.
    other = machine.script("programs/orchestrator", "#!/bin/sh\necho the other one")
    (machine.folder / "hello.py").write_text(readme_program("python"))
    assert machine.run(programs / "python", "hello.py").stdout == "parcel-17\n"
    assert "succeeded" in machine.run(programs / "orchestrator", "jobs", "list", ACTA_URL="sqlite:acta.db").stdout
    assert machine.run(programs / "python", "-c", START_SERVER).stdout.startswith("http://127.0.0.1:")
    chosen = machine.run(programs / "python", "-c", START_SERVER, ACTA_ORCHESTRATOR=other, status=1)
    assert "the other one" in chosen.stderr


def test_the_server_extra_installs_the_binary_and_the_fixture_finds_it_under_another_prefix(machine, dependencies):
    programs = machine.virtual_environment()
    sources = ["--no-index", "--find-links", DIST, "--find-links", dependencies]
    machine.pip_install(*sources, "--prefix", "elsewhere", "acta-client[server]")
    assert (machine.folder / "elsewhere/bin/orchestrator").exists()
    (packages,) = machine.folder.glob("elsewhere/lib/*/site-packages")
    assert machine.run(programs / "python", "-c", START_SERVER, PYTHONPATH=packages).stdout.startswith("http://")


def test_the_client_pins_the_binary_and_has_the_licences():
    version = package("acta_orchestrator-*.whl").name.split("-")[1]
    with zipfile.ZipFile(package("acta_client-*.whl")) as wheel:
        files = {name.rpartition("/")[2]: name for name in wheel.namelist()}
        assert f"acta-orchestrator=={version}; extra == 'server'" in wheel.read(files["METADATA"]).decode()
    assert files.keys() >= {name for name in LEGAL if name.startswith("LICENSE")}
