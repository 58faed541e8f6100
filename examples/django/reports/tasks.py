from datetime import timedelta

import kelpie
from django.utils import timezone
from kelpie.django import task

from orders.models import Order
from reports.models import Line, Report

PAGE = 100


@task(queue="reports", cron="30 2 * * *", zone="Europe/Berlin", max_attempts=20)
def build() -> None:
    """Copy all orders into a report. After a deploy or a crash it goes on from its last page."""
    job = kelpie.current_job()
    report, _ = Report.objects.get_or_create(job_id=job.id)
    last = job.load("last", 0)
    while orders := list(Order.objects.filter(pk__gt=last).order_by("pk")[:PAGE]):
        lines = [
            Line(
                report=report,
                reference=order.reference,
                cents=order.cents,
                confirmed=order.confirmed,
            )
            for order in orders
        ]
        Line.objects.bulk_create(lines, ignore_conflicts=True)  # a page can run twice
        last = orders[-1].pk
        job.save("last", last)  # after the commit. A worker that stops hands the job on here
    Report.objects.filter(pk=report.pk).update(complete=True)


@task(queue="reports", cron="0 4 * * *", zone="Europe/Berlin")
def cleanup() -> None:
    """Delete old reports. Its kind is reports.tasks.cleanup, so `orders` can have one too."""
    Report.objects.filter(created_at__lt=timezone.now() - timedelta(days=30)).delete()
