from contextlib import suppress

from django.db import transaction
from django.http import JsonResponse
from django.shortcuts import get_object_or_404
from django.urls import path
from django.views.decorators.http import require_POST

import acta.django

from .models import Order
from .tasks import charge


@require_POST
@transaction.atomic
def place_order(request):
    order = Order.objects.create(card=request.POST.get("card", ""))
    return JsonResponse({"id": order.id, "payment": charge.enqueue(order.id).id})


def show_order(request, order_id):
    order = get_object_or_404(Order.objects.values("status", "receipt", "views"), id=order_id)
    with suppress(acta.QueueFull):  # The page matters more than its count.
        acta.django.queue("views").enqueue(order_id, name="count-view")
    return JsonResponse(order)


urlpatterns = [path("orders", place_order), path("orders/<int:order_id>", show_order)]
