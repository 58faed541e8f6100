"""Celery's worker. As a program it enqueues the payloads on stdin."""

import json
import os
import sys

from celery import Celery
from tally import count

app = Celery(broker=os.environ["BENCH_REDIS"])
app.conf.update(
    task_acks_late=True,
    task_ignore_result=True,
    task_default_queue="bench",
    worker_redirect_stdouts=False,
)


@app.task(name="mail")
def mail(n: int, to: str, subject: str, text: str) -> None:
    count(n)


if __name__ == "__main__":
    with app.producer_or_acquire() as producer:
        for line in sys.stdin:
            mail.apply_async(kwargs=json.loads(line), producer=producer)
