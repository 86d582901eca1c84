"""Takes each try of a client to its server: on the channel of a private server, or else by HTTP."""

from functools import partial

from .._model.request import Exchange, ReadTimeout, Response
from .._runtime.process import PerProcess
from .channel import Closed
from .endpoint import Endpoint
from .flight import Flight
from .ledger_ids import LedgerIds
from .pools import Pools
from .private import PRIVATE_URL, PrivateServer
from .trust import Verify
from .turns import Turns

# A call that a closing channel has left unsent goes to the next one at once, even if it is not repeatable.
_CHANNEL_TRIES = range(3)


class Connections:
    def __init__(self, endpoint: Endpoint, verify: Verify) -> None:
        self._endpoint = endpoint
        self._pools = Pools(endpoint, verify)
        self._turns = Turns()
        self._used: PerProcess[set[PrivateServer]] = PerProcess(set)
        self._is_closed = PerProcess(lambda: False)

    async def request(self, exchange: Exchange, ledger_ids: LedgerIds, is_async: bool) -> Response:
        """Without `is_async`, it blocks and never suspends."""
        private = self._private_for(exchange)
        place = private.place if private else self._endpoint.url
        headers = ledger_ids.named_in(exchange.headers, place)
        # A file has a connection of its own, so that it holds up no other call.
        if private and not (exchange.source or exchange.sink):
            target = exchange.url[len(PRIVATE_URL) :]
            for _ in _CHANNEL_TRIES:
                try:
                    if channel := private.channel():
                        if is_async:
                            return ledger_ids.note(place, await channel.call_async(exchange, target, headers))
                        return ledger_ids.note(place, channel.call(exchange, target, headers))
                except Closed:
                    continue
        flight = Flight(exchange, self._pools.trust)
        send = partial(self._pools.request, flight, headers, private)
        try:
            return ledger_ids.note(place, await self._turns.run(flight, send) if is_async else send())
        except ReadTimeout:
            if private and (channel := private.channel()):
                channel.suspect()
            raise

    def close(self) -> None:
        self._is_closed.set(True)
        self.disconnect()

    def disconnect(self) -> None:
        """The calls in progress go on, and a later one connects again."""
        self._pools.close()
        servers = self._used.get()
        for server in list(servers):
            servers.discard(server)
            server.remove_user(self)

    def _private_for(self, exchange: Exchange) -> PrivateServer | None:
        """The test kit may have sent the request elsewhere."""
        if self._is_closed.get():
            raise RuntimeError("the client has been closed")
        private = self._endpoint.private if exchange.url.startswith(PRIVATE_URL) else None
        if private and private not in (servers := self._used.get()):
            servers.add(private)
            private.add_user(self)
        return private
