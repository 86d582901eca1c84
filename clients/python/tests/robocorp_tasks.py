"""Robocorp tasks that know nothing of Acta."""

from robocorp import workitems
from robocorp.tasks import task


@task
def producer():
    for amount in workitems.inputs.current.payload["amounts"]:
        output = workitems.outputs.create()
        output.payload = {"amount": amount}
        output.save()


@task
def consumer():
    for item in workitems.inputs:
        with item:
            amount = item.payload["amount"]
            if amount < 0:
                raise workitems.BusinessException("negative amount", "NEGATIVE")
            if amount == 0:
                raise workitems.ApplicationException("the bank is down", "BANK")
            workitems.outputs.create({"booked": amount})
