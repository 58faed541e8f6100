from datetime import timedelta

import pytest
from django.utils import timezone
from kelpie.testing import Jobs

from orders.models import Order, Product
from reports import tasks
from reports.models import Line, Report

pytestmark = pytest.mark.django_db


def test_a_report_has_a_line_for_each_order(kelpie_jobs: Jobs) -> None:
    tea = Product.objects.create(name="tea", cents=450, stock=0)
    orders = [Order(reference=f"a{n}", product=tea, quantity=1, cents=450) for n in range(250)]
    Order.objects.bulk_create(orders)
    tasks.build.enqueue()
    kelpie_jobs.drain()
    assert Report.objects.get().complete
    assert Line.objects.count() == 250


def test_cleanup_deletes_old_reports() -> None:
    Report.objects.create(job_id="old")
    Report.objects.update(created_at=timezone.now() - timedelta(days=31))
    Report.objects.create(job_id="new")
    tasks.cleanup()
    assert Report.objects.get().job_id == "new"
