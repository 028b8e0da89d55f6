from django.core.management.base import BaseCommand
from orders.models import Order


class Command(BaseCommand):
    help = "Prints how many orders have been shipped."

    def handle(self, **options):
        self.stdout.write(f"{Order.objects.exclude(shipped_by=None).count()} of {Order.objects.count()} orders shipped")
