from collections import Counter

from django.db import transaction
from django.db.models import F
from django.utils.formats import number_format
from django_tasks import task

import acta.django

from . import bank
from .models import Order

worker = acta.django.worker()


@task(queue_name="payments")
@acta.django.options(max_attempts=5, timeout=60, cost=2)
def charge(order_id):
    try:
        bank.charge(Order.objects.get(id=order_id))
    except bank.TooManyRequests as error:
        acta.current_item().hold_limit(error.retry_after)
    except bank.Declined as error:
        raise acta.BusinessException(str(error)) from error
    with transaction.atomic():
        Order.objects.filter(id=order_id).update(status="paid")
        write_receipt.enqueue(order_id)


@task
async def write_receipt(order_id):
    await Order.objects.filter(id=order_id).aupdate(receipt=f"EUR {number_format(19.9, 2)}")


@worker.on_failure(charge.module_path)
def give_up(item):
    Order.objects.filter(id=item.payload["args"][0]).update(status=item.failure.message)


@worker.batch_handler("count-view", size=100, wait=1)
@transaction.atomic
def count_views(items):
    for order_id, views in Counter(item.payload for item in items).items():
        Order.objects.filter(id=order_id).update(views=F("views") + views)
