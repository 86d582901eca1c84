"""The npm packages, installed and published as the manual says."""

import json
import tarfile

import pytest

from .machine import DIST, package, readme_program
from .npm_registry import Registry

PLATFORMS = ["linux-x64", "linux-arm64", "darwin-x64", "darwin-arm64", "win32-x64"]
LAUNCHER = "node_modules/.bin/orchestrator"
START_SERVER = """
import { startServer } from "acta-client/testing";
const server = await startServer({ binary: process.argv[2] });
console.log(server.url);
await server.stop();
"""
HELLO = """
import { Client } from "acta-client";
const client = new Client({ url: "sqlite:acta.db" });
const job = await client.queue("plain/hello").enqueue("world");
await client.worker("plain/hello").handle(({ payload }) => `hello, ${payload}`).run({ untilIdle: true });
console.log(await client.result(job));
"""


@pytest.fixture
def own_registry(machine):
    with Registry.running() as registry:
        # npm publishes nothing without a token.
        settings = f"registry={registry.url}\n{registry.url.removeprefix('http:')}/:_authToken=unused\n"
        (machine.folder / ".npmrc").write_text(settings)
        yield registry


def manifest_of(path):
    with tarfile.open(path) as tar:
        return json.load(tar.extractfile("package/package.json"))


def add_empty_platform_packages(registry, version):
    for platform in PLATFORMS:
        os, cpu = platform.split("-")
        registry.add_empty({"name": f"acta-orchestrator-{platform}", "version": version, "os": [os], "cpu": [cpu]})


def test_a_program_needs_only_the_packages_and_a_database_url(machine, registry):
    machine.npm("install", *DIST.glob("*.tgz"), registry=registry)
    done = machine.run("node", machine.script("hello.mjs", HELLO))
    assert (done.stdout, done.stderr) == ("hello, world\n", "")
    job = json.loads(machine.run(LAUNCHER, "--json", "jobs", "list", ACTA_URL="sqlite:acta.db").stdout)
    assert job["output"] == "hello, world"


def test_the_packages_run_the_readme(machine, registry):
    machine.npm("install", *DIST.glob("*.tgz"), registry=registry)
    # The manual's tests check the program's types.
    done = machine.run("node", machine.script("ship.mts", readme_program("ts")))
    assert (done.stdout, done.stderr) == ("parcel-17\n", "")


def test_a_client_without_the_packaged_binary_takes_the_command_from_the_path(machine, registry):
    machine.npm("install", package("acta-client-*.tgz"), registry=registry)
    hello = machine.script("hello.mjs", HELLO)
    assert "install acta-orchestrator" in machine.run("node", hello, status=1).stderr
    machine.npm("install", "--global", "--prefix", "global", package("acta-orchestrator-[0-9]*.tgz"), registry=registry)
    path = f"{machine.folder / 'global/bin'}:{machine.env['PATH']}"
    assert machine.run("node", hello, PATH=path).stdout == "hello, world\n"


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
    assert advice in machine.run("node", machine.script("hello.mjs", HELLO), status=1).stderr


def test_the_binary_is_for_one_platform_and_nothing_runs_at_install():
    for path in [*DIST.glob("*.tgz"), package("acta-npm-publish-*")]:
        assert not manifest_of(path).get("scripts", {}).keys() & {"preinstall", "install", "postinstall", "prepare"}
    platform = manifest_of(package("acta-orchestrator-linux-*.tgz"))
    assert (platform["os"], platform["libc"]) == (["linux"], ["glibc"])
    assert platform["name"] == f"acta-orchestrator-linux-{platform['cpu'][0]}"


def test_the_published_launcher_installs_the_binary_of_each_platform(machine, own_registry):
    binary, launcher = package("acta-orchestrator-linux-*.tgz"), package("acta-npm-publish-*")
    version = manifest_of(launcher)["version"]
    assert manifest_of(launcher)["optionalDependencies"] == {f"acta-orchestrator-{name}": version for name in PLATFORMS}
    add_empty_platform_packages(own_registry, version)
    del own_registry.packages[manifest_of(binary)["name"]]
    for path in [binary, package("acta-client-*.tgz"), launcher]:
        machine.npm("publish", path, registry=own_registry.url)

    def binaries_after(*command):
        machine.npm(*command, registry=own_registry.url)
        return [path.name for path in machine.folder.glob("node_modules/acta-orchestrator-*")]

    assert binaries_after("install", "acta-client", "acta-orchestrator") == [manifest_of(binary)["name"]]
    machine.check_example(LAUNCHER)
    assert machine.run("node", machine.script("start.mjs", START_SERVER)).stdout.startswith("http://127.0.0.1:")

    # The same lock file serves another platform.
    assert binaries_after("ci", "--os=darwin", "--cpu=arm64") == ["acta-orchestrator-darwin-arm64"]
    advice = f"hint: install acta-orchestrator@{version} with --include=optional"
    assert advice in machine.run(LAUNCHER, status=127).stderr


def test_the_launcher_that_names_a_file_cannot_be_published(machine, own_registry):
    launcher = package("acta-orchestrator-[0-9]*.tgz")
    assert "EPRIVATE" in machine.run("npm", "publish", launcher, "--registry", own_registry.url, status=1).stderr
    assert own_registry.packages == {}
