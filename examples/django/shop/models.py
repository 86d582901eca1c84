from django.db import models


class Order(models.Model):
    card = models.TextField()
    status = models.TextField(default="new")
    receipt = models.TextField(default="")
    views = models.IntegerField(default=0)
