from django.db import models


class Product(models.Model):
    name = models.SlugField(primary_key=True)
    cents = models.PositiveIntegerField()
    stock = models.PositiveIntegerField()

    objects = models.Manager()


class Order(models.Model):
    reference = models.SlugField(unique=True)  # the customer's client chooses it
    email = models.EmailField()
    product = models.ForeignKey(Product, on_delete=models.PROTECT)
    quantity = models.PositiveIntegerField()
    cents = models.PositiveBigIntegerField()
    confirmed = models.BooleanField(default=False)
    created_at = models.DateTimeField(auto_now_add=True)

    objects = models.Manager()


class Payment(models.Model):
    order = models.OneToOneField(Order, on_delete=models.PROTECT)
    receipt = models.CharField(max_length=100)

    objects = models.Manager()
