import os

from django.http import HttpResponse, JsonResponse
from django.urls import path

from .models import Order


def orders(request):
    if request.method == "POST":
        order = Order.objects.create(taken_by=os.environ["FLEET_NODE_NAME"])
        return JsonResponse({"id": order.id}, status=201)
    return JsonResponse({"group": os.environ["FLEET_GROUP"], "orders": Order.objects.count()})


def health(request):
    # Reads every column, so a release that does not fit the schema never gets a request.
    Order.objects.last()
    return HttpResponse("ok")


urlpatterns = [path("orders", orders), path("healthz", health)]
