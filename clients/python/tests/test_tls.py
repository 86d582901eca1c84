import asyncio
import os
import shutil
import signal
import ssl
from contextlib import closing

import pytest

import acta
from tls import TlsServer


@pytest.mark.parametrize("setting", ["verify", "SSL_CERT_FILE"])
def test_new_connections_read_a_rotated_ca_file(tls_server, tmp_path, monkeypatch, setting):
    trusted = shutil.copy(tls_server.certificate, tmp_path / "ca.pem")
    if setting == "SSL_CERT_FILE":
        monkeypatch.setenv(setting, str(trusted))
    with acta.Client(tls_server.url, verify=trusted if setting == "verify" else True) as client:
        job = client.queue("q").enqueue(1)
        tls_server.close()
        tls_server.start()
        with pytest.raises(acta.ActaError, match="not trusted"):
            client.job(job.id)
        shutil.copy(tls_server.certificate, trusted)
        assert client.job(job.id).payload == 1


def test_a_removed_ca_is_no_longer_trusted(tls_server, tmp_path_factory):
    with closing(TlsServer(tmp_path_factory.mktemp("other"))) as other:
        trusted = shutil.copy(tls_server.certificate, other.certificate.with_name("ca.pem"))
    with acta.Client(tls_server.url, verify=str(trusted)) as client:
        shutil.copy(other.certificate, trusted)
        with pytest.raises(acta.ActaError, match="not trusted"):
            client.queue("q").enqueue()


def test_an_async_client_names_an_untrusted_server(tls_server):
    async def enqueue():
        async with acta.AsyncClient(tls_server.url) as client:
            await client.queue("q").enqueue()

    with pytest.raises(acta.ActaError, match="not trusted"):
        asyncio.run(enqueue())


def test_the_callers_own_certificate_error_is_not_taken_for_the_servers(own_server):
    own_server.close()
    try:
        raise ssl.SSLCertVerificationError
    except ssl.SSLError:
        with pytest.raises(acta.Unavailable):
            acta.Client(own_server.url, retry_for=0).queue("q").enqueue()


def test_a_half_written_ca_file_changes_nothing(tls_server, tmp_path, caplog):
    trusted = shutil.copy(tls_server.certificate, tmp_path / "ca.pem")
    with acta.Client(tls_server.url, verify=trusted) as client:
        trusted.write_bytes(trusted.read_bytes()[:100])
        assert client.queue("q").enqueue().created
    assert "previous certificates stay in use" in caplog.text


def test_a_large_file_passes_and_a_silent_server_times_out(tls_server):
    client, content = acta.Client(tls_server.url, verify=tls_server.certificate), os.urandom(8 << 20)
    job = client.queue("q").enqueue(attachments={"a": content})
    assert client.read_attachment(job.id, "a") == content
    tls_server.process.send_signal(signal.SIGSTOP)
    os.waitpid(tls_server.process.pid, os.WUNTRACED)
    client._http.timeout = 0.1
    for _ in ("the open connection", "a new handshake"):
        with pytest.raises(acta.CallTimedOut):
            client.job(job.id)
