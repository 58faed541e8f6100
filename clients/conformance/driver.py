"""The program through which the conformance suite tests the Python client.

The suite is a Go test that checks the Python and TypeScript clients against the same rules. It
cannot call Python itself, so it starts this program, which uses only the package's public API. With
the argument `worker`, the program runs the tasks below. Each task behaves or misbehaves in one
known way, and prints its events as JSON lines. With the argument `client`, the program reads one
JSON command per line from stdin, makes that call, and prints the answer.

Most tasks and calls exist twice, as a plain `def` and for asyncio. The setting `style` chooses
between them. README.md lists the settings, tasks and commands.
"""

import asyncio
import contextlib
import contextvars
import ctypes
import dataclasses
import datetime
import json
import math
import os
import signal
import sqlite3
import subprocess
import sys
import threading
import time
import traceback
import urllib.parse
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from functools import partial, wraps
from typing import Any

import kelpie

SETTINGS: dict[str, Any] = json.loads(os.environ.get("DRIVER_SETTINGS", "{}"))
QUEUE: str = SETTINGS.get("queue", "default")
IS_ASYNC = SETTINGS.get("style") == "asyncio"


def pick(source: dict[str, Any], **names: str) -> dict[str, Any]:
    """Turn the suite's fields into keyword arguments, and convert milliseconds to seconds.

    `pick(job, timeout="timeout_ms")` gives `{"timeout": 1.5}` if `job["timeout_ms"]` is 1500.
    Fields that the source lacks are left out.
    """
    return {
        ours: source[theirs] / 1000 if theirs.endswith("_ms") else source[theirs]
        for ours, theirs in names.items()
        if theirs in source
    }


app = kelpie.App(**pick(SETTINGS, ca_file="ca", request_timeout="request_ms", retry_for="retry_ms"))
DEFINED = pick(SETTINGS, max_attempts="max_attempts", timeout="timeout_ms")


def write(line: dict[str, Any]) -> None:
    text = json.dumps(line).encode() + b"\n"
    while text:
        text = text[os.write(1, text) :]


def emit(event: str, job: kelpie.Job | None = None, **more: Any) -> None:
    job = job or kelpie.current_job()
    write({"event": event, "id": job.id, "fence": job.fence, "pid": os.getpid(), **more})


@contextlib.contextmanager
def events(reports_stop: bool = True) -> Iterator[kelpie.Job]:
    """Print the start and the end of a task for the suite, and also its stop if there is one."""
    job = kelpie.current_job()
    emit("start", attempt=job.attempt, traceparent=job.traceparent)
    try:
        yield job
    except (kelpie.Stopped, asyncio.CancelledError):
        if reports_stop:
            emit("stop")
        raise
    finally:
        emit("end")


def task(fn: Callable[..., Any]) -> None:
    """Declare a function that never waits, as a `def` task or as an async task, by the style."""

    @wraps(fn)
    def plain(**arguments: Any) -> Any:
        with events():
            return fn(**arguments)

    @wraps(fn)
    async def on_loop(**arguments: Any) -> Any:
        return plain(**arguments)

    keep = fn.__name__ not in ("quiet", "add")
    app.task(queue=QUEUE, keep_result=keep, **DEFINED)(on_loop if IS_ASYNC else plain)


@task
def echo(value: Any = None) -> Any:
    return value


@task
def meta() -> dict[str, str]:
    return kelpie.current_job().meta


@task
def typed(n: int) -> int:
    return n


@task
def block(ms: int = 0) -> int:
    end = time.monotonic() + ms / 1000
    while (left := end - time.monotonic()) > 0:  # a signal ends usleep early
        ctypes.PyDLL(None).usleep(int(left * 1e6))  # PyDLL keeps the GIL
    return kelpie.current_job().fence


@task
def fail(how: str = "error", ms: int = 0) -> None:
    raise {
        "error": ValueError("boom"),
        "discard": kelpie.Discard("boom"),
        "retry": kelpie.RetryIn(ms / 1000),
        "snooze": kelpie.Snooze(ms / 1000),
    }[how]


@task
def result(what: str = "text", size: int = 0) -> Any:
    cycle: list[Any] = []
    cycle.append(cycle)
    return {
        "nan": {"n": math.nan},
        "opaque": {"n": object()},
        "cycle": cycle,
        "date": {"n": datetime.date(2030, 1, 2)},
        "text": "x" * size,
    }[what]


@task
def quiet() -> float:
    return math.nan


@task
def hold(ms: int = 0) -> list[str | None]:
    job = kelpie.current_job()
    job.hold_group(ms / 1000)
    return [job.group, job.order]


@task
def add(step: str = "", values: list[Any] | None = None, failures: int = 0) -> int:
    job = kelpie.current_job()
    for value in values or ():
        job.add(step, {"value": value})
    if job.attempt <= failures:
        raise kelpie.RetryIn(0)
    return len(values or ())


@task
def crash() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


@task
def freeze(pipe: str) -> int:
    with open(pipe, "wb") as file:
        ctypes.PyDLL(None).write(file.fileno(), bytes(1 << 20), ctypes.c_size_t(1 << 20))
    return kelpie.current_job().fence


@task
def loop() -> None:
    while True:
        time.sleep(0.01)  # leaves the CPU to other tests


leaked: list[bytes] = []


@task
def leak() -> int:
    leaked.append(b"x" * (150 << 20))
    return kelpie.current_job().fence


def is_closed(gate: str | None) -> bool:
    return gate is not None and not os.path.exists(gate)


def sleep(ms: int = 0, until: str | None = None) -> int:
    with events() as job:
        job.progress(40, "sleeping")
        job.log("sleeping")
        job.sleep(ms / 1000)
        while is_closed(until):
            job.sleep(0.02)
        return job.fence


async def asleep(ms: int = 0, until: str | None = None) -> int:
    with events() as job:
        job.progress(40, "sleeping")
        job.log("sleeping")
        await asyncio.sleep(ms / 1000)
        while is_closed(until):
            await asyncio.sleep(0.02)
        return job.fence


def ignore(until: str | None = None) -> int:
    with events() as job:
        with contextlib.suppress(kelpie.Stopped):
            while is_closed(until):
                job.sleep(0.02)
        if job.stopped:
            emit("stop")
        while is_closed(until):
            with contextlib.suppress(kelpie.Stopped):
                time.sleep(0.02)
        return job.fence


async def aignore(until: str | None = None) -> int:
    with events() as job:
        while is_closed(until):
            try:
                await asyncio.sleep(0.02)
            except asyncio.CancelledError:
                emit("stop")
        return job.fence


def hang() -> int:
    with events() as job:
        if job.attempt == 1:
            time.sleep(600)
        return job.fence


async def ahang() -> int:
    with events() as job:
        if job.attempt == 1:
            await asyncio.sleep(600)
        return job.fence


def waits(id: str) -> Any:
    with events():
        return app.job(QUEUE, id).result()


async def awaits(id: str) -> Any:
    with events():
        return await app.job(QUEUE, id).aresult()


def program() -> str:
    with events():
        child = subprocess.Popen(["sleep", "600"])
        emit("program", program=child.pid)
        return signal.Signals(-child.wait()).name


async def aprogram() -> str:
    with events():
        child = await asyncio.create_subprocess_exec("sleep", "600")
        emit("program", program=child.pid)
        return signal.Signals(-await child.wait()).name


def command(script: str) -> None:
    with events(), subprocess.Popen(["sh", "-c", script], stdout=subprocess.PIPE) as child:
        assert child.stdout
        emit("program", program=int(child.stdout.readline()))
        if child.wait():
            raise RuntimeError("the command has failed")


async def acommand(script: str) -> None:
    with events():
        child = await asyncio.create_subprocess_exec("sh", "-c", script, stdout=subprocess.PIPE)
        assert child.stdout
        emit("program", program=int(await child.stdout.readline()))
        if await child.wait():
            raise RuntimeError("the command has failed")


def spawn() -> str:
    with events():
        return app.enqueue("echo", queue=QUEUE, keep_result=True).id


async def aspawn() -> str:
    with events():
        return (await app.aenqueue("echo", queue=QUEUE, keep_result=True)).id


def collected(job: kelpie.Job, inputs: list[kelpie.FlowJob]) -> dict[str, Any]:
    results = [one.state if one.state == "failed" else one.result for one in inputs]
    return {"flow": job.flow, "step": job.step, "inputs": results}


def collect() -> dict[str, Any]:
    with events() as job:
        return collected(job, list(job.inputs()))


async def acollect() -> dict[str, Any]:
    with events() as job:
        return collected(job, [one async for one in job.ainputs()])


def value_of(call: dict[str, Any]) -> Any:
    if "size" in call:
        return "x" * call["size"]
    return math.nan if call.get("nan") else call.get("value")


def used(result: Any, call: dict[str, Any]) -> Any:
    if call.get("use") == "length":
        return len(result)
    return None if call.get("use") == "ignore" else result


def mark(job: kelpie.Job) -> None:
    emit("mark", job, left_ms=int((job.deadline.timestamp() - time.time()) * 1000))


shared_pool = ThreadPoolExecutor(16)
handler_context: ContextVar[contextvars.Context] = ContextVar("handler_context")


def run_step(job: kelpie.Job, call: dict[str, Any]) -> Any:
    emit("once", job)
    for inner in call.get("calls", ()):
        run_call(job, inner)
    return value_of(call) or job.fence


async def arun_step(job: kelpie.Job, call: dict[str, Any]) -> Any:
    emit("once")
    for inner in call.get("calls", ()):
        await arun_call(job, inner)
    return value_of(call) or job.fence


def write_word(job: kelpie.Job, number: int) -> None:
    job.write(f"{job.attempt}:{number}:{time.time_ns() // 10**6} ")


def run_in_threads(job: kelpie.Job, calls: list[dict[str, Any]]) -> list[Any]:
    with ThreadPoolExecutor(len(calls)) as pool:
        runs = [pool.submit(contextvars.copy_context().run, run_call, job, one) for one in calls]
        return [run.result() for run in runs]


def run_call(job: kelpie.Job, call: dict[str, Any]) -> Any:
    match call["op"]:
        case "save":
            job.save(call["name"], value_of(call))
        case "load":
            return job.load(call["name"])
        case "once":
            return used(job.once(call["name"], lambda: run_step(job, call)), call)
        case "each":
            return [run_call(job, one) for one in call["calls"]]
        case "elsewhere":
            return shared_pool.submit(run_call, job, call["call"]).result()
        case "mark":
            mark(job)
        case "hang":
            time.sleep(600)
        case "all":
            return run_in_threads(job, call["calls"])
        case "wait_for":
            return job.wait_for(call["name"], call["ms"] / 1000)
        case "sleep":
            job.sleep(call.get("ms", 0) / 1000)
            while is_closed(call.get("until")):
                job.sleep(0.02)
        case "write":
            job.write(call["text"] * call.get("times", 1))
        case "words":
            for number in range(call["times"]):
                write_word(job, number)
                job.sleep(call["ms"] / 1000)
        case "fail" if job.attempt == 1:
            raise kelpie.RetryIn(0)
    return None


async def arun_call(job: kelpie.Job, call: dict[str, Any]) -> Any:
    match call["op"]:
        case "save":
            await job.asave(call["name"], value_of(call))
        case "load":
            return await job.aload(call["name"])
        case "once":
            return used(await job.aonce(call["name"], lambda: arun_step(job, call)), call)
        case "each":
            return [await arun_call(job, one) for one in call["calls"]]
        case "elsewhere":
            return await handler_context.get().run(
                asyncio.create_task, arun_call(job, call["call"])
            )
        case "mark":
            mark(job)
        case "hang":
            await asyncio.sleep(600)
        case "all":
            return await asyncio.gather(*[arun_call(job, one) for one in call["calls"]])
        case "wait_for":
            return await job.async_wait_for(call["name"], call["ms"] / 1000)
        case "sleep":
            await asyncio.sleep(call.get("ms", 0) / 1000)
            while is_closed(call.get("until")):
                await asyncio.sleep(0.02)
        case "write":
            job.write(call["text"] * call.get("times", 1))
        case "words":
            for number in range(call["times"]):
                write_word(job, number)
                await asyncio.sleep(call["ms"] / 1000)
        case "fail" if job.attempt == 1:
            raise kelpie.RetryIn(0)
    return None


def script(calls: list[dict[str, Any]], catch: bool = False) -> Any:
    with events(reports_stop=False) as job, contextlib.suppress(*[BaseException] * catch):
        values = []
        for call in calls:
            values.append(run_call(job, call))
            emit("call")
        return values
    return "caught"


async def ascript(calls: list[dict[str, Any]], catch: bool = False) -> Any:
    with events(reports_stop=False) as job, contextlib.suppress(*[BaseException] * catch):
        context = copy_context()
        context.run(handler_context.set, context)
        handler_context.set(context)
        values = []
        for call in calls:
            values.append(await arun_call(job, call))
            emit("call")
        return values
    return "caught"


# Tasks that wait need a separate function for each style. Both get the plain function's name.
STYLES: list[tuple[Callable[..., Any], Callable[..., Any]]] = [
    (sleep, asleep),
    (ignore, aignore),
    (hang, ahang),
    (waits, awaits),
    (program, aprogram),
    (command, acommand),
    (spawn, aspawn),
    (collect, acollect),
    (script, ascript),
]
for plain, on_loop in STYLES:
    retry_on = () if plain is command else None
    declare = app.task(plain.__name__, queue=QUEUE, keep_result=True, retry_on=retry_on, **DEFINED)
    declare(on_loop if IS_ASYNC else plain)


async def many(items: list[dict[str, Any]]) -> list[dict[str, int] | Exception]:
    orders = [item.get("do", "") for item in items]
    if "fail-call" in orders:
        raise ValueError("boom")
    if "discard-call" in orders:
        raise kelpie.Discard("boom")
    errors = {"fail": ValueError("boom"), "discard": kelpie.Discard("boom")}
    answers = [
        errors.get(order) or {"n": item.get("n", 0), "of": len(items)}
        for item, order in zip(items, orders, strict=True)
    ]
    return answers[:-1] if "short" in orders else answers


if SETTINGS.get("many"):
    app.task(queue=QUEUE, keep_result=True, many=10, many_wait=0.2, **DEFINED)(many)


async def rows(items: list[dict[str, Any]]) -> list[int]:
    while any(item.get("do") == "hang" for item in items):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
    address = urllib.parse.urlsplit(SETTINGS["service"])
    reader, writer = await asyncio.open_connection(address.hostname, address.port)
    body = json.dumps(items).encode()
    writer.write(b"POST / HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
    status = await reader.readline()
    writer.close()
    if b" 200 " not in status:
        raise ValueError(status)
    return [2 * item["n"] for item in items]


if SETTINGS.get("service"):
    ROWS: dict[str, Any] = {"many_wait": 0.2} | pick(
        SETTINGS, many_calls="calls", many_wait="wait_ms"
    )
    app.task(queue=QUEUE, keep_result=True, many=50, **ROWS)(rows)

for number in range(SETTINGS.get("more_kinds", 0)):
    app.task(f"more{number}", queue=QUEUE)(spawn)


def report(job: kelpie.Job, error: BaseException) -> None:
    stack = "".join(traceback.format_exception(error))
    emit("error", job, error=type(error).__name__, message=stack)


if SETTINGS.get("hook"):
    app.on_error(report)

tag: ContextVar[str | None] = ContextVar("tag", default=None)

if SETTINGS.get("tag"):
    app.on_enqueue(lambda request: request.meta.setdefault("tag", tag.get()))


def call(target: object, method: str, *args: Any, **kwargs: Any) -> Any:
    """Call a method of the client. In the asyncio style, call its async version instead."""
    if IS_ASYNC:
        twin = getattr(target, "async_wait" if method == "wait" else "a" + method)
        return asyncio.run(finish(twin(*args, **kwargs)))
    return getattr(target, method)(*args, **kwargs)


async def finish(pending: Any) -> Any:
    return [one async for one in pending] if isinstance(pending, AsyncIterator) else await pending


def job_arguments(job: dict[str, Any]) -> dict[str, Any]:
    same = ("kind", "payload", "id", "unique", "max_attempts", "keep_result", "traceparent")
    more = ("group", "order", "priority", "backoff", "unique_while", "on_duplicate", "meta")
    times = "delay", "timeout", "retention", "expires", "unique_for", "backoff_base", "backoff_max"
    names = {name: name for name in same + more} | {name: name + "_ms" for name in times}
    names["idempotency_key"] = "idempotency_key"
    at = datetime.datetime.fromisoformat(job["at"]) if "at" in job else None
    return {"queue": QUEUE, "at": at, **pick(job, **names)}


def step_of(step: dict[str, Any]) -> kelpie.Step:
    links = pick(step, after="after", inputs="inputs", when="when", adds_to="adds_to")
    job = job_arguments(step)
    if "payloads" in step:
        return kelpie.Step.batch(step["step"], job.pop("kind"), step["payloads"], **links, **job)
    return kelpie.Step.job(step["step"], app.job_request(**job), **links)


def flow_answer(command: dict[str, Any]) -> dict[str, Any]:
    match command["op"]:
        case "start_flow":
            options = pick(command, id="id", retention="retention_ms")
            return {"id": call(app, "start_flow", map(step_of, command["steps"]), **options).id}
        case "flow":
            timeout = pick(command, timeout="timeout_ms")
            got = call(app.flow(command["id"]), command["method"], **timeout)
            if isinstance(got, kelpie.FlowInfo):
                got = f"{got.state}: {' '.join(step.state for step in got.steps)}"
            return {"result": got}
        case "flow_skip":
            flow = app.flow(command["id"])
            return {"result": call(flow, "skip", command["step"], command.get("index"))}
        case "flow_jobs":
            jobs = call(app.flow(command["id"]), "jobs", command["step"], failed=command["failed"])
            return {"result": [dataclasses.asdict(job) for job in jobs]}
        case "flows":
            return {"ids": [flow.id for flow in call(app, "flows", command["state"])]}
        case other:
            raise ValueError(f"unknown command {other}")


def enqueue_each(jobs: list[dict[str, Any]]) -> list[Any]:
    """Enqueue all jobs at once, each with its own call. Return their handles or errors."""

    async def gather() -> list[Any]:
        calls = (app.aenqueue(**job) for job in jobs)
        return list(await asyncio.gather(*calls, return_exceptions=True))

    if IS_ASYNC:
        return asyncio.run(gather())
    all_ready = threading.Barrier(len(jobs))
    with ThreadPoolExecutor(len(jobs), initializer=all_ready.wait) as pool:
        futures = [pool.submit(copy_context().run, partial(app.enqueue, **job)) for job in jobs]
        return [future.exception() or future.result() for future in futures]


def follow_all(ids: list[str]) -> list[Any]:
    """Follow all jobs at once. Return the parts of each, with the time of their arrival."""

    def timed(part: kelpie.OutputPart) -> dict[str, Any]:
        return dataclasses.asdict(part) | {"at_ms": time.time_ns() // 10**6}

    async def follow(id: str) -> list[Any]:
        return [timed(part) async for part in app.job(QUEUE, id).aoutput()]

    async def gather() -> list[Any]:
        return list(await asyncio.gather(*map(follow, ids)))

    if IS_ASYNC:
        return asyncio.run(gather())
    with ThreadPoolExecutor(len(ids)) as pool:
        return list(pool.map(lambda id: list(map(timed, app.job(QUEUE, id).output())), ids))


def outcome_of(one: Any) -> dict[str, Any]:
    if isinstance(one, kelpie.JobHandle):
        return {"id": one.id}
    return {"error": str(one), "class": type(one).__name__, "key": getattr(one, "key", None)}


handles: dict[str, kelpie.JobHandle[Any]] = {}


def answer(command: dict[str, Any]) -> dict[str, Any]:
    """Carry out one command of the suite, and return the answer to print."""
    tag.set(command.get("tag"))
    match command["op"]:
        case "enqueue":
            handle = call(app, "enqueue", **job_arguments(command["job"]))
            handles[handle.id] = handle
            return {"id": handle.id}
        case "enqueue_many":
            requests = (app.job_request(**job_arguments(job)) for job in command["jobs"])
            return {"ids": [handle.id for handle in call(app, "enqueue_many", requests)]}
        case "enqueue_each":
            outcomes = enqueue_each([job_arguments(job) for job in command["jobs"]])
            return {"outcomes": [outcome_of(one) for one in outcomes]}
        case "result":
            handle = handles.get(command["id"]) or app.job(QUEUE, command["id"])
            return {"result": call(handle, "result", **pick(command, timeout="timeout_ms"))}
        case "output":
            return {"result": follow_all(command["ids"])}
        case "cancel":
            call(app.job(QUEUE, command["id"]), "cancel")
        case "signal":
            value = pick(command, value="value")
            call(app.job(QUEUE, command["id"]), "signal", command["name"], **value)
        case "set_schedule":
            request = app.job_request(**job_arguments(command["job"]))
            app.set_schedule(command["name"], command["cron"], request)
        case "remove_schedule":
            app.remove_schedule(command["name"])
        case "sync_schedules":
            times = pick(SETTINGS, request_timeout="request_ms", retry_for="retry_ms")
            deploy = kelpie.App(name=QUEUE, **times)
            for name, cron in command["schedules"].items():
                request = deploy.job_request("echo", {"value": name}, queue=QUEUE)
                deploy.schedule(f"{QUEUE}.{name}", request, cron=cron, missed="all")
            done = deploy.sync_schedules(revision=command["revision"])
            return {"result": [done.revision, done.outdated]}
        case "request":
            body = command.get("body")
            return {"result": call(app, "request", command["method"], command["path"], body)}
        case "sql":
            with contextlib.closing(sqlite3.connect(command["file"])) as db:
                db.executescript(command["script"])
        case "outbox":
            requests = (app.job_request(**job_arguments(job)) for job in command["jobs"])
            statement = kelpie.Outbox("sqlite").insert(requests)
            with contextlib.closing(sqlite3.connect(command["file"])) as db:
                db.execute("BEGIN")
                db.execute(statement.sql, statement.args)
                db.execute(command["end"])
            return {"ids": statement.ids}
        case _:
            return flow_answer(command)
    return {}


def describe(error: Exception) -> dict[str, Any]:
    line: dict[str, Any] = {"error": type(error).__name__, "message": str(error)}
    if isinstance(error, kelpie.APIError):
        line |= {"status": error.status, "detail": error.detail}
    if isinstance(error, kelpie.OutcomeUnknown):
        line["key"] = error.key
    if isinstance(error, kelpie.BatchError):
        line["outcomes"] = [outcome_of(one) for one in error.outcomes]
    return line


def main() -> int:
    if sys.argv[1] == "worker":
        counts = pick(SETTINGS, concurrency="concurrency", processes="processes")
        leases = pick(SETTINGS, lease="lease_ms", heartbeat="heartbeat_ms")
        stops = pick(SETTINGS, grace="grace_ms", stuck_after="stuck_ms")
        more = pick(SETTINGS, ahead="ahead", max_memory="max_memory")
        return kelpie.Worker("__main__:app", **counts, **leases, **stops, **more).run()
    for line in sys.stdin.buffer:
        try:
            write(answer(json.loads(line)))
        except Exception as error:
            write(describe(error))
    return 0


if __name__ == "__main__":
    sys.exit(main())
