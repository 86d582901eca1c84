"""How a job's program is found, started and ended."""

import json
import socket
from urllib.parse import urlsplit

import pytest

from support import wait_for

# A grandchild of the job, whose port shows whether it lives.
SERVE = '"%BINARY%" --provider sqlite --json serve --listen 127.0.0.1:0 >server.json'


def port_of_grandchild(machine):
    path = machine.folder / "robot/server.json"
    wait_for(f"a line in {path}", lambda: path.exists() and path.read_text().endswith("\n"))
    return urlsplit(json.loads(path.read_text())["url"]).port


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.parametrize("program", ["./task.cmd", ".\\task.cmd", "./task", "../robot/task.cmd"])
def test_a_relative_program_is_in_the_folder_of_its_jobdef(machine, program):
    machine.write("task.cmd", "@exit /b 1\r\n")
    machine.robot("echo x>here.txt", '>"%ACTA_RESULT_FILE%" echo 4711', command=[program])
    assert "output 4711" in machine.run("run", "robot/job.json")
    assert (machine.folder / "robot/here.txt").exists()


def test_a_bare_name_is_found_on_the_path_of_its_jobdef(machine):
    machine.write("robot/tools/stamp.cmd", '@>"%ACTA_RESULT_FILE%" echo 4711\r\n')
    machine.write("robot/scripts/stamp.js", "")
    machine.robot(command=["stamp"], env={"Path": "scripts;tools"})
    assert "output 4711" in machine.run("run", "robot/job.json")


@pytest.mark.parametrize(
    ("program", "said"), [("./other.cmd", "there is no such program"), ("task.cmd", 'write "./task.cmd"')]
)
def test_a_missing_program_is_reported_with_a_plain_path(machine, program, said):
    machine.write("other.cmd", "@exit /b 0\r\n")
    machine.robot(command=[program])
    output = machine.run("run", "robot/job.json", code=1)
    assert said in output and "Köln\\robot" in output


def test_text_in_arguments_and_payloads_is_not_run(machine):
    text = "a & echo x>planted.txt | (b) ^ <c"
    add = '"%BINARY%" --provider sqlite buildout add --queue jobs/seen'
    machine.robot(f"{add} --key %1 --payload 1", f"{add} --from - --format jsonl", arguments=[text])
    machine.add("jobs/work", "--payload", json.dumps({"payload": f'" & {text} %PATH%'}))
    machine.run("worker", "--queue", "jobs/work", "--jobdefs", "robot/job.json", "--robots", "1", "--once")
    listed = machine.run("--root", "robot/.orchestrator", "jobs", "export", "--queue", "jobs/seen", "--json")
    first, second = map(json.loads, listed.splitlines())
    assert (first["key"], second["payload"]) == (text, f'" & {text} %PATH%')
    assert not list(machine.folder.rglob("planted.txt"))


def test_delayed_expansion_keeps_a_key_as_text(machine):
    key = "a & echo x>planted.txt"
    machine.robot("setlocal EnableDelayedExpansion", "echo got !ACTA_KEY!")
    job = machine.add("jobs/work", "--payload", "1", "--key", key)
    machine.run("worker", "--queue", "jobs/work", "--jobdefs", "robot/job.json", "--robots", "1", "--once")
    assert f"got {key}" in machine.run("jobs", "logs", job)
    assert not list(machine.folder.rglob("planted.txt"))


def test_files_that_powershell_writes_are_read(machine):
    machine.write("robot/result.json", '{"city": "Köln"}\r\n'.encode("utf-16"))
    spawns = ('{"queue": "jobs/next", "payload": "Köln", "detached": true}\r\n' * 2).encode("utf-16")
    machine.write("robot/spawn.jsonl", spawns)
    machine.robot('copy /b /y result.json "%ACTA_RESULT_FILE%"', 'copy /b /y spawn.jsonl "%ACTA_SPAWN_FILE%"')
    assert 'output {"city": "Köln"}' in machine.run("run", "robot/job.json")
    listed = machine.run("jobs", "export", "--queue", "jobs/next", "--json")
    assert [json.loads(line)["payload"] for line in listed.splitlines()] == ["Köln", "Köln"]

    machine.write("robot/spawn.jsonl", spawns.replace("ö".encode("utf-16-le"), b"\x00\xd8"))
    assert "line 1: this is damaged UTF-16" in machine.run("run", "robot/job.json", code=1)


def test_a_timeout_ends_the_process_tree(machine):
    machine.robot(SERVE, timeout="20s")
    run = machine.start("run", "robot/job.json")
    port = port_of_grandchild(machine)
    assert "exceeded its timeout" in machine.finish(run, code=1)
    wait_for("the port to close", lambda: not is_listening(port))


def test_a_killed_worker_takes_the_process_tree_with_it(machine):
    machine.robot(SERVE)
    run = machine.start("run", "robot/job.json")
    port = port_of_grandchild(machine)
    assert is_listening(port)
    run.kill()
    wait_for("the port to close", lambda: not is_listening(port))
