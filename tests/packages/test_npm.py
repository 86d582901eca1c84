"""The npm packages, installed as docs/start/install.md says."""

import json
import tarfile

from .machine import DIST, package

LAUNCHER = "node_modules/.bin/orchestrator"
START_SERVER = """
import { startServer } from "acta-client/testing";
const server = await startServer({ binary: process.argv[2] });
console.log(server.url);
await server.stop();
"""


def test_the_packages_run_the_example_the_demo_and_the_test_server(machine, registry):
    assert "warn" not in machine.npm("install", *DIST.glob("*.tgz"), registry=registry).stderr
    machine.npm("ci", registry=registry)
    machine.check_example(LAUNCHER)
    machine.check_demo(LAUNCHER)

    program = machine.script("start.mjs", START_SERVER)
    other = machine.script("programs/orchestrator", "#!/bin/sh\necho the other one >&2")
    assert machine.run("node", program).stdout.startswith("http://127.0.0.1:")
    assert machine.run("node", program, ORCHESTRATOR_SERVER=registry).stdout.startswith("http://127.0.0.1:")
    assert "the other one" in machine.run("node", program, ACTA_ORCHESTRATOR=other, status=1).stderr
    assert "the other one" in machine.run("node", program, other, ACTA_ORCHESTRATOR="absent", status=1).stderr


def test_the_launcher_takes_the_binary_from_the_file_beside_it(machine, registry):
    machine.npm("install", "--global", "--prefix", "global", package("acta-orchestrator-[0-9]*.tgz"), registry=registry)
    assert machine.run("global/bin/orchestrator", "--version").stdout.startswith("orchestrator ")


def test_a_missing_platform_package_is_named(machine, registry):
    packages = [package("acta-orchestrator-[0-9]*.tgz"), package("acta-client-*.tgz")]
    machine.npm("install", "--omit=optional", *packages, registry=registry)
    advice = f"hint: install the file {package('acta-orchestrator-linux-*.tgz').name}"
    assert advice in machine.run(LAUNCHER, status=127).stderr
    assert advice in machine.run("node", machine.script("start.mjs", START_SERVER), status=1).stderr


def test_the_binary_is_for_one_platform_and_nothing_runs_at_install():
    manifests = {}
    for path in DIST.glob("*.tgz"):
        with tarfile.open(path) as tar:
            manifests[path] = json.load(tar.extractfile("package/package.json"))
        assert not manifests[path].get("scripts", {}).keys() & {"preinstall", "install", "postinstall", "prepare"}
    platform = manifests[package("acta-orchestrator-linux-*.tgz")]
    assert (platform["os"], platform["libc"]) == (["linux"], ["glibc"])
    assert platform["name"] == f"acta-orchestrator-linux-{platform['cpu'][0]}"
