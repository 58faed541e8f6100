"""Kelpie's Python worker."""

from tally import count

import kelpie

app = kelpie.App()


@app.task("mail", queue="bench")
def mail(n: int, to: str, subject: str, text: str) -> None:
    count(n)
