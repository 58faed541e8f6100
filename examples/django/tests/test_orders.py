"""kelpie_jobs runs the jobs in the test's process, so mocks and its transaction apply."""

from datetime import timedelta
from typing import Any
from unittest.mock import patch

import pytest
from django.core.mail import EmailMessage
from django.core.management import call_command
from django.test import Client
from django.utils import timezone
from kelpie.testing import Jobs

from orders import bank, tasks
from orders.models import Order, Payment


@pytest.fixture(autouse=True)
def products(db: None) -> None:
    call_command("loaddata", "products", verbosity=0)


def buy(product: str, quantity: int = 1) -> Any:
    form = {"reference": "a1", "email": "ada@example.org", "product": product, "quantity": quantity}
    return Client().post("/orders", form)


def test_an_order_is_paid_and_confirmed(kelpie_jobs: Jobs, mailoutbox: list[EmailMessage]) -> None:
    assert buy("tea", 2).status_code == 202
    assert buy("tea", 2).status_code == 202  # the client repeats its request
    kelpie_jobs.drain()
    assert Client().get("/orders/a1").json() == {"cents": 900, "confirmed": True}
    assert [(m.to, m.body) for m in mailoutbox] == [(["ada@example.org"], "Paid: receipt-a1")]


def test_a_rollback_leaves_no_job(kelpie_jobs: Jobs) -> None:
    assert buy("piano", 2).status_code == 409
    assert not kelpie_jobs.drain()
    assert not Order.objects.exists()


def test_a_bank_that_is_away_is_asked_again(kelpie_jobs: Jobs) -> None:
    buy("tea")
    with patch.object(bank, "charge", side_effect=[ConnectionError(), "second try"]):
        kelpie_jobs.drain()
    assert Payment.objects.get().receipt == "second try"


def test_a_declined_card_alerts_the_staff(
    kelpie_jobs: Jobs, mailoutbox: list[EmailMessage]
) -> None:
    buy("piano")
    ran = kelpie_jobs.drain(raise_errors=False)
    assert [job.kind for job in ran if job.state == "dead"] == ["orders.tasks.charge"]
    assert not Order.objects.get().confirmed
    assert [m.to for m in mailoutbox] == [["staff@example.org"]]


def test_a_wrong_field_is_named() -> None:
    response = buy("coffee", 0)
    assert (response.status_code, set(response.json()["errors"])) == (400, {"product", "quantity"})


@pytest.mark.parametrize(("days", "email"), [(364, "ada@example.org"), (366, "")])
def test_cleanup_erases_old_addresses(days: int, email: str) -> None:
    buy("tea")
    Order.objects.update(created_at=timezone.now() - timedelta(days=days))
    tasks.cleanup()  # a task stays a function
    assert Order.objects.get().email == email
