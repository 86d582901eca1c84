"""A real mail server on the loopback address."""

import asyncio
import email
import email.policy
import socket
import ssl

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

from support import TIMEOUT, run, wait_for

HOST = "127.0.0.1"
USER, PASSWORD = "acta", "correct horse"


class MailServer:
    """It owns its port from the beginning, and refuses connections until it is started."""

    def __init__(self):
        self.messages, self.logins, self.refused, self.controller = [], [], set(), None
        self.delay_s = 0
        self.holder = socket.socket()
        self.holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.holder.bind((HOST, 0))
        self.port = self.holder.getsockname()[1]

    def start(self, **options):
        """`options` are those of aiosmtpd."""
        options |= {"server_hostname": "localhost", "ready_timeout": TIMEOUT, "authenticator": self._log_in}
        self.controller = Controller(self, HOST, self.port, **options)
        self.controller.start()

    def close(self):
        if self.controller:
            self.controller.stop()
        self.holder.close()

    def wait_for(self, count):
        wait_for(f"{count} messages", lambda: len(self.messages) >= count)
        return self.messages

    def _log_in(self, server, session, envelope, mechanism, credentials):
        login = credentials.login.decode(), credentials.password.decode()
        self.logins.append(login)
        return AuthResult(success=login == (USER, PASSWORD), handled=False)

    async def handle_RCPT(self, server, session, envelope, address, options):
        if address in self.refused:
            return "550 No such mailbox"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        message.envelope = envelope
        self.messages.append(message)
        await asyncio.sleep(self.delay_s)
        return "250 OK"


def tls_context(folder, *, is_self_signed=False, address=HOST):
    """A server's context. `ca.pem` in the folder is its certificate, or that of the new authority that issued it."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    names = f"-addext subjectAltName=IP:{address}"
    run(*f"{request} {names} -subj /CN=authority -out ca.pem -keyout ca.key".split(), cwd=folder)
    request += f" -CA ca.pem -CAkey ca.key {names} -addext basicConstraints=CA:FALSE"
    run(*f"{request} -subj /CN=mail -out mail.pem -keyout mail.key".split(), cwd=folder)
    context, name = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), "ca" if is_self_signed else "mail"
    context.load_cert_chain(folder / f"{name}.pem", folder / f"{name}.key")
    return context
