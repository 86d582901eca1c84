"""Robocorp's producer and consumer pattern, with files. The tasks know nothing of Acta."""

import os
import signal
from pathlib import Path

from robocorp import workitems
from robocorp.tasks import task


@task
def producer():
    for item in workitems.inputs:
        path = item.get_file("orders.xlsx", Path("output/orders.xlsx"))
        for order in path.read_text().split():
            if order == "damaged":
                item.add_file(path, "rejected.xlsx")
                item.save()
                item.fail("BUSINESS", "BAD_SHEET", "the sheet is damaged")
                return
            Path("output/order.txt").write_text(order)
            workitems.outputs.create({"shop": "north"}, files="output/order.txt")


@task
def consumer():
    for item in workitems.inputs:
        try:
            order = item.get_file("order.txt").read_text()
            assert order != "bad", "the order is bad"
            item.done()
        except AssertionError as error:
            item.add_file("order.txt", "screenshot.png")
            item.save()
            item.fail("BUSINESS", code="INVALID_ORDER", message=str(error))


@task
def refusing_producer():
    with workitems.inputs.current:
        raise workitems.BusinessException("there are no orders", "EMPTY")


@task
def terminated():
    for item in workitems.inputs:
        for _ in range(item.payload):
            signal.raise_signal(signal.SIGTERM)


@task
def terminated_in_a_block():
    for item in workitems.inputs:
        with item:
            for _ in range(item.payload):
                os.kill(os.getpid(), signal.SIGTERM)
