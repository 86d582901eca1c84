"""Handlers with unnamed waits, for the previous release's Python client. It ends when it is idle.

They are the programs of test_unnamed_waits.py, as they were written before their waits had names.
"""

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
                item.spawn(operation["name"], [{"name": "square", "payload": each} for each in operation["numbers"]])
            case "children":
                item.wait_for_children()


worker.run(wait=0)
