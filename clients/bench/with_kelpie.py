"""Kelpie's Python worker. As a program it enqueues: one by one with `enqueue`, else in bulk."""

import sys

from tally import count, payloads

import kelpie

app = kelpie.App()


@app.task("mail", queue="bench")
def mail(n: int, to: str, subject: str, text: str) -> None:
    count(n)


if __name__ == "__main__":
    jobs = payloads()
    if sys.argv[1:] == ["enqueue"]:
        for job in jobs:
            mail.enqueue(**job)
            count(job["n"])
    else:
        for i in range(0, len(jobs), 1000):
            app.enqueue_many([mail.request(**job) for job in jobs[i : i + 1000]])
