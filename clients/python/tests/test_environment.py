"""Certificates, URLs and proxy variables. Every name and address resolves to this machine."""

import asyncio
import logging
import os
import select
import shutil
import socket
import ssl
import traceback
from base64 import b64decode
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

import acta
from support import background, run

PASSWORD = "s3cret"
LOGIN = f"ops%40corp:{PASSWORD}%3A"


class Recorder(BaseHTTPRequestHandler):
    """A server and a proxy, which accepts every request."""

    def do_POST(self):
        self.rfile.read(int(self.headers.get("content-length", 0)))
        logins = [value[6:] for name, value in self.headers.items() if "authorization" in name.lower()]
        self.server.seen.append((self.path, *(b64decode(login).decode() for login in logins)))
        self.send_response(200 if (self.command, self.server.status) == ("CONNECT", 204) else self.server.status)
        self.end_headers()

    def do_CONNECT(self):
        self.do_POST()
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.path.rpartition(":")[2])) as target:
            peers = {target: self.connection, self.connection: target}
            while data := (ready := select.select(list(peers), [], [])[0][0]).recv(65536):
                peers[ready].sendall(data)

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pki")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -addext"
    for name, issuer in {"own": "", "other": "", "issued": "-CA other.pem -CAkey other.key"}.items():
        names = "subjectAltName=IP:127.0.0.1,DNS:q.acta.test"
        run(*f"{request} {names} -subj /CN={name} -out {name}.pem -keyout {name}.key {issuer}".split(), cwd=folder)
        (folder / name).mkdir()
        shutil.copy(folder / f"{name}.pem", folder / name)
        run("openssl", "rehash", folder / name)
    (folder / "both.pem").write_text("".join(f"# é\n{(folder / f'{n}.pem').read_text()}" for n in ("other", "own")))
    return folder


@pytest.fixture(autouse=True)
def isolation(environment, monkeypatch, pki):
    for name in list(os.environ):
        if name.lower().endswith("_proxy") or name.startswith(("SSL_CERT_", "CURL_CA_")):
            monkeypatch.delenv(name)
    resolve = socket.getaddrinfo
    monkeypatch.setattr("socket.getaddrinfo", lambda _, *rest, **more: resolve("127.0.0.1", *rest, **more))
    monkeypatch.chdir(pki)


@pytest.fixture
def listen():
    def start(certificate=None, status=204):
        server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Recorder))
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(f"{certificate}.pem", f"{certificate}.key")
            server.socket = context.wrap_socket(server.socket, server_side=True)
        server.seen, server.status, server.port = [], status, server.server_port
        background(lambda: server.serve_forever(0.01))
        stack.callback(server.shutdown)
        return server

    with ExitStack() as stack:
        yield start


@pytest.fixture
def call(monkeypatch):
    def cancel(url, kind=acta.Client, verify=True, **variables):
        for name in variables:
            monkeypatch.setenv(name, variables[name])
        variables.clear()
        client = kind(url, verify=verify)
        return asyncio.run(client.cancel("j")) if kind is acta.AsyncClient else client.cancel("j")

    return cancel


@pytest.mark.parametrize(
    ("certificate", "settings"),
    [
        ("own", {"verify": "own.pem"}),
        ("own", {"verify": "both.pem"}),
        ("issued", {"verify": "issued.pem"}),
        ("own", {"CURL_CA_BUNDLE": "both.pem"}),
        ("own", {"CURL_CA_BUNDLE": "other.pem", "SSL_CERT_FILE": "own.pem"}),
        ("own", {"SSL_CERT_FILE": "other.pem", "SSL_CERT_DIR": "own"}),
        ("own", {"SSL_CERT_DIR": f"other{os.pathsep}own"}),
    ],
    ids=str,
)
def test_a_named_certificate_is_trusted(listen, call, certificate, settings):
    call(f"https://127.0.0.1:{listen(certificate).port}", **settings)


def test_the_systems_authorities_are_trusted_by_default(listen, call, monkeypatch):
    monkeypatch.setattr("ssl.SSLContext.load_default_certs", lambda self: self.load_verify_locations("own.pem"))
    url = f"https://127.0.0.1:{listen('own').port}"
    call(url)
    for settings in ({"SSL_CERT_DIR": "other"}, {"verify": "other.pem", "CURL_CA_BUNDLE": "own.pem"}):
        with pytest.raises(acta.ActaError, match="not trusted"):
            call(url, **settings)


def test_an_unusable_ca_file_is_named_if_it_is_needed(listen, call, caplog):
    call(f"http://127.0.0.1:{listen().port}", SSL_CERT_FILE="own.key")
    with pytest.raises(OSError, match=r"own\.key must hold PEM certificates"):
        call(f"https://127.0.0.1:{listen('own').port}", CURL_CA_BUNDLE="absent.pem")
    assert "CURL_CA_BUNDLE names absent.pem" in caplog.text


@pytest.mark.parametrize("url", ["HTTP://LOCALHOST:{}/a%20b", "http://[::1]:{}/a%20b//"])
def test_forms_of_a_url(listen, call, url):
    call(url.format((server := listen()).port))
    assert server.seen == [("/a%20b/jobs/j/cancel",)]


@pytest.mark.parametrize("ending", ["/?a=1", "#a"])
def test_a_query_or_fragment_is_refused(ending):
    with pytest.raises(ValueError, match="no query or fragment"):
        acta.Client(f"http://127.0.0.1{ending}")


def test_credentials_in_the_url_are_decoded_and_not_logged(listen, call, caplog):
    caplog.set_level(logging.INFO)
    call(f"http://{LOGIN}@127.0.0.1:{(server := listen()).port}", ACTA_TOKEN="t")
    assert server.seen == [("/jobs/j/cancel", f"ops@corp:{PASSWORD}:")]
    assert PASSWORD not in caplog.text
    assert "the token is not sent" in caplog.text


@pytest.mark.parametrize("kind", [acta.Client, acta.AsyncClient])
@pytest.mark.parametrize("proxy_scheme", ["", "https://"])
@pytest.mark.parametrize("variable", ["http_proxy", "HTTPS_PROXY", "all_proxy"])
def test_a_proxy_gets_its_credentials(listen, call, kind, proxy_scheme, variable):
    server, proxy, is_plain = listen("own"), listen(proxy_scheme and "other"), variable == "http_proxy"
    host = f"q.acta.test:{server.port}"
    settings = {variable: f"{proxy_scheme}{LOGIN}@127.0.0.1:{proxy.port}", "CURL_CA_BUNDLE": "other.pem"}
    call(f"{'http' if is_plain else 'https'}://{host}", kind, "own.pem", **settings)
    assert proxy.seen == [(f"http://{host}/jobs/j/cancel" if is_plain else host, f"ops@corp:{PASSWORD}:")]
    assert server.seen == ([] if is_plain else [("/jobs/j/cancel",)])


@pytest.mark.parametrize(
    ("host", "exceptions", "is_direct"),
    [
        *(("q.acta.test", entry, True) for entry in ["*", ".q.acta.test", "x ACTA.test.", "x, acta.test:{}"]),
        *(("q.acta.test", entry, False) for entry in ["cta.test", "acta.test:1", "::1,fd00::/8,[::2]", "."]),
        ("q.acta.test", "http://q.acta.test", True),
        ("192.0.2.7", "192.0.2.0/24", True),
        ("192.0.2.7", "192.0.3.0/24", False),
        ("[2001:db8::7]", "2001:db8::/32", True),
        ("[::ffff:7f00:1]", "", True),
    ],
)
def test_no_proxy(listen, call, host, exceptions, is_direct):
    server, proxy = listen(), listen()
    settings = {"HTTP_PROXY": f"127.0.0.1:{proxy.port}", "no_proxy": "", "NO_PROXY": exceptions.format(server.port)}
    call(f"http://{host}:{server.port}", **settings)
    assert (len(server.seen), len(proxy.seen)) == (is_direct, not is_direct)


@pytest.mark.parametrize(
    ("url", "proxy", "message"),
    [
        ("http://q.acta.test", "socks4://ops:{}@127.0.0.1:{}", "all_proxy must start with"),
        ("http://q.acta.test", "http://ops:{}/x@127.0.0.1:{}", "all_proxy is not a valid URL"),
        ("http://[2001:db8::7]", "http://ops:{}@127.0.0.1:{}", "407.* the proxy's URL"),
        ("http://q.acta.test", "http://ops:{}@127.0.0.1:{}", "407.* the proxy's URL"),
        ("https://q.acta.test:{}", "http://ops:{}@127.0.0.1:{}", "through the proxy 127.0.0.1.*407"),
    ],
)
def test_a_proxys_fault_is_explained_without_its_password(listen, call, url, proxy, message):
    with pytest.raises((ValueError, acta.ActaError), match=message) as caught:
        call(url.format(listen().port), all_proxy=proxy.format(PASSWORD, listen(status=407).port))
    assert PASSWORD not in "".join(
        traceback.TracebackException.from_exception(caught.value, capture_locals=True).format()
    )


def test_a_proxy_that_is_not_needed_may_be_unusable(listen, call):
    call(f"http://q.acta.test:{listen().port}", ALL_PROXY="socks4://127.0.0.1", no_proxy="acta.test")


def test_a_socks_proxy_looks_up_the_name(listen, call):
    def serve():
        with listener.accept()[0] as client, socket.create_connection(("127.0.0.1", server.port)) as target:
            for reply in b"\5\2", b"\1\0", b"\5\0\0\1" + bytes(6):
                messages.append(client.recv(65536))
                client.sendall(reply)
            peers = {target: client, client: target}
            while data := (ready := select.select(list(peers), [], [])[0][0]).recv(65536):
                peers[ready].sendall(data)

    server, messages = listen(), []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        background(serve)
        call(f"http://q.acta.test:{server.port}", all_proxy=f"socks5://{LOGIN}@127.0.0.1:{listener.getsockname()[1]}")
    assert (b"ops@corp" in messages[1], b"q.acta.test" in messages[2]) == (True, True)
    assert server.seen == [("/jobs/j/cancel",)]


@pytest.mark.filterwarnings("error")
def test_a_context_or_no_verification_is_used_as_it_is(listen, call):
    context, url = ssl.create_default_context(cafile="own.pem"), f"https://other.test:{listen('own').port}"
    with pytest.raises(acta.ActaError, match="not trusted"):
        call(url, verify=context)
    context.check_hostname = False
    call(url, verify=context)
    call(url, verify=False)
