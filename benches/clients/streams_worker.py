"""The Python workers for streams.py. The arguments are the product and the database's URL. A token is its own time."""

import sys
import threading
import time
from collections.abc import Callable

product, url = sys.argv[1:]


def talk(emit: Callable[[float], None], count: int, interval_s: float) -> None:
    for _ in range(count):
        emit(time.monotonic())
        if interval_s:
            time.sleep(interval_s)


if product == "acta":
    import acta

    worker = acta.Worker(acta.Client(url).queue("plain/bench"), concurrency=20)
    worker.handler(lambda item: item.step("llm", lambda: talk(item.emit, *item.payload)))
    print("ready", flush=True)
    worker.run()
else:
    from dbos import DBOS

    DBOS(config={"name": "bench", "system_database_url": url, "log_level": "ERROR"})

    @DBOS.step()
    def llm(count: int, interval_s: float) -> None:
        talk(lambda token: DBOS.write_stream("tokens", token), count, interval_s)

    @DBOS.workflow(name="job")
    def job(count: int, interval_s: float) -> None:
        llm(count, interval_s)

    DBOS.launch()
    DBOS.register_queue("bench", worker_concurrency=20, polling_interval_sec=0.01)
    print("ready", flush=True)
    threading.Event().wait()
