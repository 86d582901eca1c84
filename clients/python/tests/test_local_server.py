"""A client without a token finds the secret of its user's own server, and sends it to nobody else."""

import asyncio
import io
import os
import socket
import subprocess
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import httpx
import pytest
from test_secrets import report

import acta
from acta._runtime import signs
from acta._transport.local_server import LocalServer
from support import TIMEOUT, Server, background, eventually, run

ISOLATED = """
import acta

worker = acta.Worker(acta.Client().queue("plain/q"), isolation=True)

@worker.task
def double(number: int) -> int:
    return acta.current_item().step("double", lambda: number * 2)

if __name__ == "__main__":
    added = double.enqueue(21)
    worker.run(wait=0)
    print(double.result(added.id, 0))
"""


@pytest.fixture
def closed(tmp_path):
    with closing(Server(tmp_path / "ledger", is_open=False)) as server:
        yield server
    for file in files_of(server):
        file.unlink()


def files_of(server):
    return [file for folder in signs.folders() for file in Path(folder).glob(f"server-127-0-0-1-{server.port}*")]


@contextmanager
def other_listener(port, host="127.0.0.1"):
    """Stands for another user's program. Yields the `Authorization` headers that it has received."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            received.append(self.headers["authorization"])
            self.send_error(401)

    received = []
    with HTTPServer((host, port), Handler) as listener:
        background(lambda: listener.serve_forever(0.02))
        try:
            yield received
        finally:
            listener.shutdown()


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_every_kind_of_request_has_the_secret(closed, tmp_path, host):
    url, file = f"http://{host}:{closed.port}", tmp_path / "a.txt"
    file.write_text("text")
    assert httpx.get(f"{closed.url}/schedules", trust_env=False).status_code == 401

    async def main():
        async with acta.AsyncClient(url) as client:
            added = await client.queue("plain/q").enqueue(attachments=[file])
            return await client.read_attachment(added.id, "a.txt")

    with acta.Client(url) as client:
        added = client.queue("plain/q").enqueue(attachments=[file])
        assert client.read_attachment(added.id, "a.txt") == asyncio.run(main()) == b"text"


def test_a_certificate_must_name_the_urls_host_and_not_the_ip(tmp_path):
    certificate, key = tmp_path / "server.pem", tmp_path / "server.key"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=acta-test"
    run(*request.split(), "-addext", "subjectAltName=DNS:localhost", "-out", certificate, "-keyout", key)
    with closing(Server(tmp_path / "ledger", "--tls-cert", certificate, "--tls-key", key, is_open=False)) as server:
        url = f"https://localhost:{server.port}"
        assert acta.Client(url, verify=certificate).schedules() == []
        assert asyncio.run(acta.AsyncClient(url, verify=certificate).schedules()) == []
        with pytest.raises(acta.ActaError, match="is not trusted"):
            acta.Client(server.url, verify=certificate).schedules()
    for file in files_of(server):
        file.unlink()


def test_an_isolated_handler_has_the_secret(closed, tmp_path):
    (tmp_path / "app.py").write_text(ISOLATED)
    environment = os.environ | {"ACTA_URL": closed.url}
    assert subprocess.check_output([sys.executable, tmp_path / "app.py"], env=environment, timeout=TIMEOUT) == b"42\n"


@pytest.mark.parametrize("ending", ["kill", "terminate"])
def test_a_worker_and_a_producer_go_on_through_restarts(closed, ending):
    queue, handled = acta.Client(closed.url).queue("plain/q"), set()
    worker = acta.Worker(queue)
    worker.handler(lambda item: handled.add(item.payload))
    with ThreadPoolExecutor(2) as threads:
        working = threads.submit(worker.run)
        try:
            for start in (0, 50, 100):
                adding = threads.map(queue.enqueue, range(start, start + 50))
                eventually(lambda start=start: start in handled)
                getattr(closed.process, ending)()
                closed.process.wait()
                closed.start()
                list(adding)
            eventually(lambda: len(handled) == 150 or working.done())
        finally:
            worker.stop()
        working.result()


def test_a_request_that_a_restart_has_overtaken_is_repeated(closed, monkeypatch):
    def look_and_restart(local):
        monkeypatch.setattr(LocalServer, "address", look)
        address = look(local)
        closed.close()
        closed.start()
        return address

    added, look = acta.Client(closed.url).queue("plain/q").enqueue(), LocalServer.address
    monkeypatch.setattr(LocalServer, "address", look_and_restart)
    acta.Client(closed.url).signal(added.id, "paid")  # It is not repeated after other errors.


def test_the_next_listener_on_the_port_gets_no_secret(closed):
    client = acta.Client(closed.url)
    client.schedules()
    closed.close()
    assert files_of(closed)
    with other_listener(closed.port) as received, pytest.raises(acta.ApiError):
        client.schedules()
    assert received == [None]


def test_a_listener_on_the_other_address_of_localhost_gets_no_request(closed, monkeypatch):
    resolve = socket.getaddrinfo
    monkeypatch.setattr(
        socket,
        "getaddrinfo",
        lambda host, *rest, **more: resolve(host.replace("localhost", "127.0.0.2"), *rest, **more),
    )
    with other_listener(closed.port, "127.0.0.2") as received:
        assert acta.Client(f"http://localhost:{closed.port}").schedules() == []
        assert asyncio.run(acta.AsyncClient(f"http://localhost:{closed.port}").schedules()) == []
        with pytest.raises(acta.ApiError):
            acta.Client(f"http://127.0.0.2:{closed.port}").schedules()
    assert received == [None]


def test_a_folder_that_others_may_write_is_not_trusted(closed, tmp_path, monkeypatch):
    folder = tmp_path / "signs"
    folder.mkdir(0o700)
    for file in files_of(closed):
        if not (folder / file.name).exists():
            (folder / file.name).symlink_to(file)
    monkeypatch.setattr("acta._transport.local_server.folders", lambda: [str(folder)])
    assert acta.Client(closed.url).schedules() == []
    folder.chmod(0o777)
    with pytest.raises(acta.ApiError) as refusal:
        acta.Client(closed.url).schedules()
    assert refusal.value.status == 401


def test_a_token_is_not_replaced(closed):
    with pytest.raises(acta.ApiError) as refusal:
        acta.Client(closed.url, "wrong").schedules()
    assert refusal.value.status == 401


def test_no_traceback_has_the_secret(closed):
    secret = next(file for file in files_of(closed) if file.suffix == ".secret").read_text().strip()
    with pytest.raises(acta.ApiError) as refusal:
        acta.Client(closed.url).job("missing")
    report = traceback.TracebackException(refusal.type, refusal.value, refusal.tb.tb_next, capture_locals=True)
    assert secret not in "".join(report.format())


def test_an_error_inside_an_upload_does_not_show_the_secret(closed):
    class Failing(io.BytesIO):
        reads = 0

        def read(self, size):
            self.reads += bool(size)
            return super().read(size) if self.reads < 2 else 1 / 0

    secret = next(file for file in files_of(closed) if file.suffix == ".secret").read_text().strip()
    with pytest.raises(ZeroDivisionError) as caught:
        acta.Client(closed.url).queue("q").enqueue(attachments={"a": Failing(b"1")})
    assert secret not in report(caught.value.with_traceback(caught.tb.tb_next))


@pytest.mark.parametrize("kind", [acta.Client, acta.AsyncClient])
def test_a_connection_to_an_earlier_listener_gets_no_secret(closed, kind):
    def answer_one_connection(listener):
        with listener:
            connection, _ = listener.accept()
        with connection:
            while request := connection.recv(65536):
                received.append(request)
                connection.sendall(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n")

    async def main():
        async def schedules():
            return await client.schedules() if kind is acta.AsyncClient else client.schedules()

        client = kind(closed.url)
        with pytest.raises(acta.ApiError):
            await schedules()
        closed.start()
        assert await schedules() == []
        answering.result(TIMEOUT)  # The old connection is closed.

    closed.close()
    received, listener = [], socket.create_server(("127.0.0.1", closed.port))
    answering = background(lambda: answer_one_connection(listener))
    asyncio.run(main())
    assert [b"authorization" in request.lower() for request in received] == [False]
