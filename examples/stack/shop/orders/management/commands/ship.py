import os
import signal
import threading
from pathlib import Path

from django.core.management.base import BaseCommand
from django.db import transaction
from orders.models import Order


class Command(BaseCommand):
    help = "Ships orders until SIGTERM, and finishes the batch in progress."

    def handle(self, **options):
        stopping = threading.Event()
        signal.signal(signal.SIGTERM, lambda *_: stopping.set())
        heartbeat = Path(os.environ["FLEET_DATA"], "heartbeat")
        heartbeat.unlink(missing_ok=True)
        while not stopping.is_set():
            with transaction.atomic():
                waiting = Order.objects.filter(shipped_by=None).select_for_update(skip_locked=True)
                batch = list(waiting.values_list("id", flat=True)[:500])
                Order.objects.filter(id__in=batch).update(shipped_by=os.environ["FLEET_NODE_NAME"])
            heartbeat.touch()
            stopping.wait(0.5)
