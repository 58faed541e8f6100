"""Celery's worker. As a program it enqueues, and with `enqueue` it counts the jobs."""

import os
import sys

from celery import Celery
from tally import count, payloads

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
    is_measured = sys.argv[1:] == ["enqueue"]
    with app.producer_or_acquire() as producer:
        for job in payloads():
            mail.apply_async(kwargs=job, producer=producer)
            if is_measured:
                count(job["n"])
