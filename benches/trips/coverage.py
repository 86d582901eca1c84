"""Checks that no route or page is left out by accident."""

import re
from collections.abc import Iterator

from support import REPOSITORY

from .rig import Client, Figure

# Stands for this path in routes and titles, to keep them short.
QUEUE, QUEUE_PATH = "/queues/Q", "/queues/{family}/{name}"
PAGES = REPOSITORY / "crates/acta-server/src/ui/mod.rs"

OUTBOX = "it uses an application's database, not the ledger"
SIGN_IN = "it needs an identity provider"
NOT_MEASURED = {
    "GET /outbox/{name}/quarantine": OUTBOX,
    "POST /outbox/{name}/quarantine/discard": OUTBOX,
    "POST /outbox/{name}/quarantine/requeue": OUTBOX,
    "POST /test/clock": "only a test server has it, on SQLite",
    "GET /ui/{*unknown}": "it is the answer for a page that does not exist",
    "GET /sign-in": SIGN_IN,
}


def documented(client: Client) -> Iterator[str]:
    """Each action of a route with an `{action}` is an operation of its own."""
    for path, operations in client.call("GET", "/openapi.json")["paths"].items():
        for method, operation in operations.items():
            schemas = {parameter["name"]: parameter["schema"] for parameter in operation.get("parameters", [])}
            for action in schemas["action"]["enum"] if "{action}" in path else [""]:
                yield f"{method.upper()} {path.replace('{action}', action)}"


def pages() -> list[str]:
    paths = re.findall(r'\.route\(\s*"([^"]+)",\s*get\(', PAGES.read_text())
    assert "/ui" in paths, f"{PAGES} no longer lists the pages"
    return [f"GET {path}" for path in paths]


def check(client: Client, figures: list[Figure]) -> None:
    routes = {route.replace(QUEUE_PATH, QUEUE) for route in (*documented(client), *pages())}
    if missing := routes - {figure.route for figure in figures} - NOT_MEASURED.keys():
        raise SystemExit(f"add a figure, or a reason in {__file__}, for: {', '.join(sorted(missing))}")
    if stale := NOT_MEASURED.keys() - routes:
        raise SystemExit(f"{__file__} lists routes that do not exist: {', '.join(sorted(stale))}")
