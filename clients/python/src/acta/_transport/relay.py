"""The client's option `relay`, held so that no traceback shows a database's password among its variables."""

import os
import re
from typing import NamedTuple

_URL = re.compile(r"(postgres(ql)?|mysql|mariadb)(\+\w+)?://|sqlite(\+\w+)?:(?!/*(:memory:|$))")
_ELSEWHERE = "elsewhere"


class Outbox(NamedTuple):
    """A table that a private server relays while it has a worker."""

    source: str
    table: str

    def __repr__(self) -> str:
        return f"<Outbox {self.table}>"


class Relay:
    """The constructor never raises, so that a caller can delete the setting before `check` raises."""

    def __init__(self, setting: str | None, table: str) -> None:
        self._name = "ACTA_RELAY" if setting is None else "relay"
        if setting is None:
            setting = os.environ.get("ACTA_RELAY") or None
        self.is_set = setting is not None
        self.outboxes = (Outbox(setting, table),) if isinstance(setting, str) and _URL.match(setting) else ()
        self._is_valid = bool(self.outboxes) or setting in (None, _ELSEWHERE)

    def check(self) -> None:
        if not self._is_valid:
            raise ValueError(
                f"{self._name} must be the URL of the database that has the outbox, as in postgres://HOST/DATABASE, "
                f'mysql://HOST/DATABASE or sqlite:FILE, or "{_ELSEWHERE}" if `orchestrator serve --outbox` relays it'
            )

    def check_with_server(self, url: str) -> None:
        """The test kit exempts its own servers."""
        if self.outboxes:
            raise ValueError(
                f"{self._name} names a database, but a client of a server relays nothing; "
                f"remove {self._name}, and start the server with `orchestrator serve --outbox URL`"
            )
