import json

import pytest
from project import Project, command_with

from support import BINARY, eventually
from support.postgres import sql

MODELS = """
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

class Base(DeclarativeBase):
    pass

class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
"""

ENDLESS = """
import threading

@worker.task
def endless():
    threading.Event().wait()
"""

FAILING = """
@worker.task
def failing():
    raise KeyError("no such order")
"""


@pytest.fixture
def fastapi(project: Project) -> Project:
    project.copy("tasks.py", "main.py")
    project.append("models.py", MODELS)
    project.env["ACTA_URL"] = project.database.replace("postgres:", "postgresql+psycopg:")
    project.env["UVICORN_PORT"] = str(project.port)
    return project


def test_fastapi_commits_a_job_with_its_order(fastapi: Project) -> None:
    fastapi.boot("uvicorn main:app")
    assert [fastapi.post(f"/orders/{order}").status_code for order in (1, 1, 2)] == [200, 500, 200]
    assert sql(fastapi.database, "SELECT id FROM orders ORDER BY id") == ["1", "2"]
    fastapi.check_shipped(1, 2)
    fastapi.check_stream()
    fastapi.terminate()
    fastapi.check_nothing_is_left()


def test_a_running_job_does_not_delay_a_reload(fastapi: Project) -> None:
    fastapi.append("tasks.py", ENDLESS)
    # The test would outlast the guide's grace for production.
    fastapi.replace("tasks.py", "else 25", "else 3600")
    fastapi.boot(command_with("--reload"))
    fastapi.post("/orders/1").raise_for_status()
    job_id = fastapi.add("endless")
    fastapi.wait_for(job_id, "claimed")

    fastapi.replace("tasks.py", "threading.Event().wait()", "return 'edited'")
    job = fastapi.wait_for(job_id, "succeeded")
    assert (job["output"], job["attempts"]) == ("edited", 1)
    fastapi.terminate()
    fastapi.check_nothing_is_left()


@pytest.mark.parametrize("preload", ["--preload", ""])
def test_flask_enqueues_under_gunicorn(project: Project, preload: str) -> None:
    project.copy("tasks.py", "web.py")
    project.boot(command_with("gunicorn").replace("--preload", preload) + f" --bind 127.0.0.1:{project.port}")
    assert project.private_servers() == 0

    orders = []

    def several_processes_have_enqueued() -> bool:
        orders.append(len(orders))
        assert project.post(f"/orders/{orders[-1]}").json()["job"]
        return project.private_servers() > 1

    eventually(several_processes_have_enqueued)
    project.start(command_with("acta-worker"))
    project.check_shipped(*orders)
    project.terminate()
    project.check_nothing_is_left()


def test_sentry_gets_a_final_failure(project: Project, sentry_events: list[dict]) -> None:
    project.copy("monitoring.py")
    project.append("tasks.py", "import monitoring\n")
    project.copy("tasks.py")
    project.append("tasks.py", FAILING)
    project.run(f"{BINARY} migrate")
    job_id = project.add("failing")
    project.run(command_with("acta-worker") + " --until-idle")

    assert project.wait_for(job_id, "failed")["attempts"] == 2
    (event,) = sentry_events
    assert event["exception"]["values"][-1]["type"] == "KeyError"
    assert job_id in json.dumps(event["logentry"])
