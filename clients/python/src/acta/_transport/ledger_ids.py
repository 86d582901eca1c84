"""Names the ledger that a client has used in each of its requests, so that a server with another one refuses them."""

from .._model.request import Response

_HEADER = "acta-ledger"


def ledger_of(response: Response) -> str | None:
    return response.headers.get(_HEADER)


class LedgerIds:
    """By the address of the server. A client has several only if Django's test runner changes its database."""

    def __init__(self) -> None:
        self._ids: dict[str, str] = {}

    def get(self, place: str) -> str | None:
        return self._ids.get(place) or of_worker._ids.get(place)

    def named_in(self, headers: dict[str, str], place: str) -> dict[str, str]:
        return {**headers, _HEADER: self.get(place) or "unknown"}

    def note(self, place: str, response: Response) -> Response:
        if place not in self._ids:
            self.learn(place, ledger_of(response))
        return response

    def learn(self, place: str, found: str | None) -> None:
        if found:
            self._ids.setdefault(place, of_worker._ids.get(place, found))

    def adopt(self, other: "LedgerIds") -> None:
        self._ids.update(other._ids)

    def forget(self, place: str) -> None:
        self._ids.pop(place, None)


# For an isolated handler, whose process makes the application's clients anew when it imports them.
of_worker = LedgerIds()
