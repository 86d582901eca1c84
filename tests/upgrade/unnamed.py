"""Handlers with unnamed waits, for the previous release's Python client. It ends when it is idle.

They are the programs of test_unnamed_waits.py, as they were written before their waits had names.
"""

import sys

import acta

worker = acta.Worker(acta.Client().queue("plain/q"))


@worker.handler("program")
@worker.handler("blocking-program")
def program(item):
    for operation in item.payload["program"]:
        match operation["do"]:
            case "step":
                item.step(operation["name"], lambda: ["old"])
            case "sleep":
                item.sleep(operation["ms"] / 1000)
            case "signal":
                item.wait_signal(operation["signal"], operation["ms"] / 1000)
            case "spawn":
                item.spawn(
                    operation["name"],
                    [{"name": "square", "payload": each} for each in operation["numbers"]],
                )
            case "children":
                children = item.wait_for_children()
                if operation["name"] == "counted in a step":
                    item.step("count", lambda: [f"failed@{children.counts.failed}"])  # noqa: B023


def square(item):
    if item.payload < 0:
        raise acta.BusinessException("negative", "NEGATIVE")
    return item.payload**2


if "with-children" in sys.argv:
    worker.handler("square")(square)
worker.run(wait=1 if "with-children" in sys.argv else 0)
