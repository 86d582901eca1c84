"""The private server that stands behind a database URL. Each process has one for each ledger."""

import concurrent.futures
import errno
import json
import os
import re
import sys
import threading
import weakref
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256
from typing import Any, NoReturn

from .._model.request import ConnectError, UnusableBinary
from .._runtime.logger import logger
from .._runtime.process import PerProcess
from .._version import __version__
from .channel import Channel
from .launcher import EARLIER_RELEASE, HOW_TO_INSTALL, Address, ServerProcess, find_binary
from .mark import mark_new_programs, own_mark
from .relay import Outbox

# Stands for the server in a request's URL, until the request is sent.
PRIVATE_URL = "http://private-server.invalid"

# These pass, unlike the other reasons why a program does not start.
SHORTAGES = {errno.EAGAIN, errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ETXTBSY}
_USAGE_ERROR = 2

Outboxes = tuple[Outbox, ...]

_servers: "weakref.WeakValueDictionary[tuple[str, str, Outboxes], PrivateServer]" = weakref.WeakValueDictionary()
_lock = PerProcess(threading.RLock)
# Apart from that lock, which is held while a process starts. An event loop must not wait for that.
_channel_lock = PerProcess(threading.RLock)
# It outlives its clients, so that a client for each web request does not start a server each time.
_last_used: "PrivateServer | None" = None
_borrowed: "list[PrivateServer]" = []


def is_database_url(url: object) -> bool:
    return isinstance(url, str) and bool(re.match(r"(sqlite|file|postgres(ql)?(\+\w+)?):", url))


def private_server(url: str, folder: str | None = None, outboxes: Outboxes = ()) -> "PrivateServer":
    """A relative path starts in `folder`, or else in the working directory. This starts nothing."""
    if url.startswith("postgres") and not any(outbox.source.startswith("sqlite") for outbox in outboxes):
        folder = ""
    key = url, os.getcwd() if folder is None else folder, outboxes
    with _lock.get():
        return _servers.get(key) or _servers.setdefault(key, PrivateServer(*key))


class PrivateServer:
    """It starts its process at the first request, and again after that has ended."""

    def __init__(self, url: str, folder: str, outboxes: Outboxes) -> None:
        self._url, self._folder, self._outboxes = url, folder, outboxes
        self.is_postgres = url.startswith("postgres")
        # The same in all processes that use the ledger in this way.
        self.place = sha256(json.dumps([url, "" if self.is_postgres else folder]).encode()).hexdigest()
        self._process: PerProcess[ServerProcess | None] = PerProcess(lambda: None)
        # Set in a process that gets the address from its parent.
        self._lender: PerProcess[Callable[[float], Address] | None] = PerProcess(lambda: None)
        self._told: PerProcess[set[bytes]] = PerProcess(set)
        self._channel: PerProcess[Channel | None] = PerProcess(lambda: None)
        # The clients that have used it, and are still open.
        self._users: PerProcess[weakref.WeakSet[object]] = PerProcess(weakref.WeakSet)
        # Not at exit, when workers still have jobs to give back.
        weakref.finalize(self, _let_go, self._process).atexit = False

    def __reduce__(self) -> tuple[Any, ...]:
        return private_server, (self._url, self._folder, self._outboxes)

    @property
    def current_run(self) -> object:
        """It differs after a restart, and is None while no process runs."""
        process = self._process.get()
        return self._lender.get() or (None if process is None or process.has_ended else process)

    def relaying(self, outboxes: Outboxes) -> "PrivateServer":
        """The server of the same ledger that relays these outboxes."""
        return self if outboxes == self._outboxes else private_server(self._url, self._folder, outboxes)

    def address(self, timeout: float) -> Address:
        if lender := self._lender.get():
            return lender(timeout)
        process = self._live_process()
        try:
            return process.started.result(timeout) or _refuse(process)
        except concurrent.futures.TimeoutError:
            raise ConnectError("it is still starting") from None

    def channel(self) -> Channel | None:
        """None if the caller cannot use one now, and must make an HTTP request."""
        if sys.is_finalizing():  # Its thread no longer runs.
            return None
        channel = self._channel.get()
        # A busy channel soon hears of the server's end. Before a lone call, it is worth asking the system.
        if channel and channel.is_usable and (channel.calls or self.current_run):
            return None if channel.is_interrupted else channel
        with _channel_lock.get():
            if self._channel.get() is channel:
                if channel:
                    channel.close()
                try:
                    # Through a proxy, so that its thread does not keep this server from ending.
                    server = weakref.proxy(self)
                    self._channel.set(Channel(lambda limit: server.address(limit), lambda at: server._replace_hung(at)))
                except (OSError, RuntimeError):  # The process has no room for it, or is exiting.
                    return None
            return self._channel.get()

    def add_user(self, user: object) -> None:
        global _last_used
        _last_used = self
        self._users.get().add(user)

    def remove_user(self, user: object) -> None:
        """The last one closes the channel, after which the server closes its connections to the database."""
        (users := self._users.get()).discard(user)
        if not users and (channel := self._channel.get()):
            channel.close()

    def borrow(self, lender: Callable[[float], Address]) -> None:
        """In a child process: get the address from the parent, for as long as the child lives."""
        # The parent may have changed its folder since it made its client. The child makes its own in the new folder.
        for server in self, private_server(self._url), private_server(self._url, outboxes=self._outboxes):
            server._folder, server.place = self._folder, self.place
            server._lender.set(lender)
            _borrowed.append(server)

    def tell(self, line: bytes) -> None:
        """Write to its standard input, and to that of each replacement. The next request reports a failure to start."""
        if not self._lender.get():
            with _lock.get(), suppress(ConnectError):
                self._live_process().send(line)
                self._told.get().add(line)

    def stop_telling(self, line: bytes) -> None:
        with _lock.get():
            self._told.get().discard(line)

    def expect_worker(self) -> None:
        """Call it before a handler runs. A loop inside an isolated handler leaves its worker's mark in place."""
        if not _borrowed:
            mark_new_programs()

    def stop(self) -> None:
        """The next request starts it again."""
        if process := self._process.get():
            process.kill()

    def _replace_hung(self, address: Address) -> None:
        """An isolated handler leaves that to its worker, whose heartbeats meet the same silence."""
        process = self._process.get()
        if process and process.started.done() and process.started.result() is address:
            process.kill()
            _log_death("has stopped answering, and was killed")

    def _live_process(self) -> ServerProcess:
        global _last_used
        _last_used = self
        with _lock.get():
            process = self._process.get()
            # Any program may have taken the port of one that has ended.
            if process is None or process.has_ended:
                self._process.set(process := _start())
                process.send(b"".join([self._request(), *self._told.get()]))
            return process

    def _request(self) -> bytes:
        request = {"url": self._url, "folder": self._folder, "release": __version__, "mark": own_mark.get()}
        outboxes = [outbox._asdict() for outbox in self._outboxes]
        return json.dumps({**request, "outboxes": outboxes}).encode() + b"\n"


def _start() -> ServerProcess:
    binary = find_binary()
    try:
        return ServerProcess([binary, "private-server"], on_death=_log_death)
    except OSError as error:
        if isinstance(error, BlockingIOError) or error.errno in SHORTAGES:
            raise ConnectError(f"it could not be started: {error}") from None
        raise UnusableBinary(f"{binary} cannot run here ({error.strerror}); {HOW_TO_INSTALL}") from None


def _refuse(process: ServerProcess) -> NoReturn:
    """For a process that has ended without an address."""
    if process.status == _USAGE_ERROR:
        raise UnusableBinary(f"{process.program} {EARLIER_RELEASE}")
    if process.status and process.status > 0:
        raise UnusableBinary(f"{process.program} {process.ending}: {' '.join(process.output)}")
    raise ConnectError(f"it {process.ending} as it started")


def _log_death(how: str) -> None:
    logger.warning("the private server %s; the next request starts another", how)


def _let_go(of_each_process: PerProcess[ServerProcess | None]) -> None:
    if process := of_each_process.get():
        process.let_go()
