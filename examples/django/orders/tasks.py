"""The flow of an order. Any job can run twice, so each task is safe to repeat."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import kelpie
from django.core.mail import mail_admins, send_mail
from django.utils import timezone
from kelpie import Step
from kelpie.django import app, task

from orders import bank
from orders.models import Order, Payment

# The retries last for about 40 minutes. The default of 3 attempts would not outlast a restart
# of the database.
ATTEMPTS = 20


@task(queue="orders", max_attempts=ATTEMPTS)
def fulfil(order_id: int) -> None:
    """Start the flow. An outbox holds only jobs, so a job does that."""
    steps = [
        Step.job("charge", charge.request(order_id)),
        Step.job("confirm", confirm.request(order_id), inputs="charge"),
        Step.job("alert", alert.request(order_id), after="confirm", when="failed"),
    ]
    with suppress(kelpie.FlowExists):  # an earlier run has started it
        app.start_flow(steps, id=f"order-{kelpie.current_job().id}")


@task(queue="orders", max_attempts=ATTEMPTS, timeout=60)
def charge(order_id: int) -> str:
    order = Order.objects.get(pk=order_id)
    try:
        receipt = bank.charge(order.cents, idempotency_key=order.reference)
    except bank.Declined as error:
        raise kelpie.Discard(str(error)) from error  # a retry would not help
    Payment.objects.get_or_create(order=order, defaults={"receipt": receipt})
    return receipt


@task(queue="orders", max_attempts=ATTEMPTS, timeout=60)
async def confirm(order_id: int) -> None:
    """Mail the receipt. A crash before the last line sends it twice, which is better than never."""
    receipt = await kelpie.current_job().aresult("charge", charge)
    order = await Order.objects.aget(pk=order_id)
    if order.confirmed:
        return
    subject = f"Your order {order.reference}"
    await asyncio.to_thread(send_mail, subject, f"Paid: {receipt}", None, [order.email])
    await Order.objects.filter(pk=order_id).aupdate(confirmed=True)


@task(queue="orders", max_attempts=ATTEMPTS, timeout=60)
def alert(order_id: int) -> None:
    """Tell the staff that `charge` or `confirm` has failed for good."""
    mail_admins(f"Order {order_id} has failed", f"kelpie flows show {kelpie.current_job().flow}")


@task(queue="orders", every=timedelta(hours=1))
def cleanup() -> None:
    """Erase the addresses of old orders."""
    old = Order.objects.filter(created_at__lt=timezone.now() - timedelta(days=365))
    old.exclude(email="").update(email="")
