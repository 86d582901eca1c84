"""The Django example, run from the wheels as its README says."""

import json
import shutil
import socket
import sys
from contextlib import ExitStack, suppress

import httpx

from support import REPOSITORY, TIMEOUT, eventually, run

from .machine import DIST


def test_the_django_example_charges_orders(machine):
    leftovers = shutil.ignore_patterns(".*", "shop.*db*")
    shutil.copytree(REPOSITORY / "examples/django", machine.folder, ignore=leftovers, dirs_exist_ok=True)
    machine.env["PATH"] += f":{machine.virtual_environment()}"
    # Not on the machine, which lacks the settings of the real index.
    install = [sys.executable, "-m", "pip", "--python", "venv", "install", "--no-compile", "-r", "requirements.txt"]
    run(*install, *DIST.glob("*.whl"), cwd=machine.folder)
    machine.run("sh", "set-up.sh")
    with ExitStack() as stack:
        shop = start_shop(machine, stack)
        for card, language in [("good", "de"), ("busy", "en"), ("stolen", "en")]:
            shop.post("/orders", data={"card": card}, headers={"Accept-Language": language}).raise_for_status()
        stack.enter_context(machine.start("python", "manage.py", "acta_worker", "payments=3", "default=2", "views=1"))

        eventually(lambda: shop.get("/orders/1").json()["receipt"] == "EUR 19,90")
        eventually(lambda: shop.get("/orders/2").json()["receipt"] == "EUR 19.90")
        eventually(lambda: shop.get("/orders/3").json()["status"] == "the card was declined")
        eventually(lambda: shop.get("/orders/1").json()["views"] > 0)

        machine.env["ACTA_URL"] = "sqlite:shop.db.acta"
        serve = ["orchestrator", "--json", "serve", "--listen", "127.0.0.1:0", "--allow-anonymous"]
        server = stack.enter_context(machine.start(*serve))
        url = json.loads(server.stdout.readline())["url"]
        _, held, _ = shop.get(f"{url}/queues/plain/payments/items").json()["items"]
        assert (held["fence"], held["attempts"], held["cost"]) == (2, 1, 2)


def start_shop(machine, stack):
    def answers():
        with suppress(httpx.ConnectError):
            return shop.get("/orders")

    # A bound socket keeps the port from other tests, and lets the server listen on it.
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    address = f"127.0.0.1:{holder.getsockname()[1]}"
    stack.enter_context(machine.start("python", "manage.py", "runserver", "--noreload", address))
    shop = stack.enter_context(httpx.Client(base_url=f"http://{address}", timeout=TIMEOUT, trust_env=False))
    eventually(answers)
    return shop
