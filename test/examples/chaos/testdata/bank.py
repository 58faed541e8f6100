"""The handlers of bank_test.go. A credit is a line in the file of its job."""

import os
import time
from pathlib import Path

import kelpie

app = kelpie.App()


def path() -> Path:
    return Path(os.environ["KELPIE_CHAOS_DIR"], kelpie.current_job().id)


@app.task("credit")
def credit(ms: int) -> None:
    time.sleep(ms / 1000)
    with path().open("a") as file:
        file.write("credit\n")


@app.task("look")
def look(ms: int) -> None:
    if not path().exists():
        credit(ms)


@app.task("locked")
def locked(ms: int) -> None:
    lock = path().with_suffix(".lock")
    try:
        lock.mkdir()
    except FileExistsError as error:
        raise kelpie.Discard("locked") from error
    look(ms)
    lock.rmdir()


@app.task("set")
def set_credit(ms: int) -> None:
    path().write_text("credit\n")


@app.task("step")
def step(ms: int) -> None:
    kelpie.current_job().once("look", lambda: look(ms))


@app.task("single", max_attempts=1)
def single(ms: int) -> None:
    credit(ms)
