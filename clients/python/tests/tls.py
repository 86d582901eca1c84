"""A real server behind a private CA."""

from support import Server, run


class TlsServer(Server):
    """Each start uses a new self-signed certificate, in the file `certificate`."""

    def __init__(self, folder):
        self.certificate, self.key = folder / "server.pem", folder / "server.key"
        super().__init__(folder / "ledger", "--tls-cert", self.certificate, "--tls-key", self.key, maintenance=True)

    def start(self):
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=acta-test"
        run(*request.split(), "-addext", "subjectAltName=IP:127.0.0.1", "-out", self.certificate, "-keyout", self.key)
        super().start()
