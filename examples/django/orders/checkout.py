from typing import cast

from django.db import transaction
from django.db.models import F

from orders.models import Order, Product
from orders.tasks import fulfil


class SoldOut(Exception):
    pass


def place_order(reference: str, email: str, product: Product, quantity: int) -> None:
    """Store an order and its job, or neither. A repeat with the same reference does nothing."""
    cents = cast(int, product.cents) * quantity
    fields = {"email": email, "product": product, "quantity": quantity, "cents": cents}
    with transaction.atomic():
        order, is_new = Order.objects.get_or_create(reference=reference, defaults=fields)
        if not is_new:
            return
        fulfil.enqueue_on_commit(order.pk)  # a row in the outbox: it needs no node

        # This comes last, because it locks the product until the commit.
        in_stock = Product.objects.filter(pk=product.pk, stock__gte=quantity)
        if not in_stock.update(stock=F("stock") - quantity):
            raise SoldOut(f"{product.pk} is sold out")  # rolls back the order and its job
