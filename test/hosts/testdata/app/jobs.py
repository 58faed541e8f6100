"""An order runs a program, and then enqueues a receipt in another queue."""

import subprocess

import kelpie

app = kelpie.App()


@app.task("python.order")
def order(id: str) -> None:
    subprocess.run(["sleep", "1"], check=True)
    receipt.enqueue(id)


@app.task("python.receipt", queue="receipts")
def receipt(id: str) -> None:
    print(f"receipt {id}\n", end="")
