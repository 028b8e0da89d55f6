from django.db import models


class Order(models.Model):
    taken_by = models.TextField()
    shipped_by = models.TextField(null=True, db_index=True)
