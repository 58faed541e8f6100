"""Tasks that hang, start programs, crash or grow, against a node."""

import os
import re
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from programs import PATIENCE, python, worker

import kelpie

JOBS = """
import asyncio, ctypes, multiprocessing, os, re, signal, subprocess, threading, time
from concurrent.futures import ThreadPoolExecutor
import kelpie

app = kelpie.App()
task = app.task(queue=os.environ["QUEUE"], keep_result=True)
loaded_by = os.getpid()
kept = []
threads = ThreadPoolExecutor()
PROGRAM = ["sh", "-c", "echo program $$; exec sleep 600"]

def say(*words):
    os.write(1, " ".join(map(str, words)).encode() + b"\\n")

@task
def hang(how: str):
    try:
        if how == "call":
            threading.Event().wait()
        elif how == "regex":
            re.match("(a*)*b", "a" * 100)
        elif how == "gil":
            while True: ctypes.PyDLL(None).sleep(600)
        elif how == "loop":
            while True: time.sleep(0.01)
        elif how == "system":
            os.system("echo program $$; exec sleep 600")
        elif how == "pool":
            threads.submit(subprocess.run, PROGRAM).result()
        elif how == "read":
            subprocess.Popen(PROGRAM, stderr=subprocess.PIPE).stderr.read()
    finally:
        say("finally")

@task
async def in_executor():
    await asyncio.get_running_loop().run_in_executor(None, subprocess.run, PROGRAM)

@task
def start_helper():
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    kept.append(subprocess.Popen(["cat"], start_new_session=True, **pipes))
    say("program", kept[0].pid)
    kelpie.current_job().sleep(600)

@task
def use_helper():
    say("waits")
    open("go").close()  # a FIFO
    kept[0].stdin.write(b"hello\\n")
    return kept[0].stdout.readline().decode()

@task
def break_worker(part: str):
    from kelpie._worker import programs, runner
    def fail(*args):
        raise OSError("broken on purpose")
    if part == "programs":
        programs.of_thread = fail
        say("broken")
        kelpie.current_job().sleep(600)
    runner.monotonic = fail

@task
async def abreak_worker(part: str):
    break_worker(part)

@task
def map_system():
    with multiprocessing.get_context("fork").Pool(1) as pool:
        return pool.map(os.system, ["true"])

@task
async def ahang(how: str):
    try:
        await asyncio.Event().wait()
    finally:
        say("finally")

@task
def polite():
    while not kelpie.current_job().stopped:
        time.sleep(0.01)
    say("leaves by itself")

@task
def shell():
    script = "trap '' TERM; sleep 600 & echo program $!; wait"
    subprocess.run(["sh", "-c", script], start_new_session=True)

@task
def crash():
    say("program", subprocess.Popen(["sleep", "600"]).pid)
    os.kill(os.getpid(), signal.SIGKILL)

@task
def pool():
    with multiprocessing.get_context("fork").Pool(1) as pool:
        pool.apply_async(stay)
        while not os.path.exists("stays"): time.sleep(0.01)
    return True

def stay():
    open("stays", "w").close()
    time.sleep(600)

@task
def pids(keep: int = 0):
    kept.append(b"x" * keep)
    return [os.getpid(), loaded_by]

@task
def set_signal():
    signal.signal(signal.SIGUSR1, signal.SIG_IGN)
    return True

@app.on_error
def report(job, error):
    say("hook", job.kind, type(error).__name__, repr(str(error)))

@app.lifespan
def life():
    if os.path.exists("slow"): time.sleep(3)
    yield
    say("lifespan ends", os.getpid())

if __name__ == "__main__":
    kelpie.Worker("__main__:app", burst=True, preload=True, max_jobs_per_process=1).run()
"""

ONE_SLOT, THREADS = "--concurrency=1", "--concurrency=2"


class Site:
    """A queue with the tasks above."""

    def __init__(self, app: kelpie.App, queue: str) -> None:
        self.app, self.queue = app, queue

    def enqueue(self, kind: str, payload: Any = None, **options: Any) -> kelpie.JobHandle[Any]:
        options = {"queue": self.queue, "keep_result": True, "max_attempts": 1, **options}
        return self.app.enqueue(kind, payload, **options)


@pytest.fixture
def site(node: str, project: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    site = Site(kelpie.App(node, request_timeout=PATIENCE), uuid.uuid4().hex)
    monkeypatch.setenv("QUEUE", site.queue)
    (project / "jobs.py").write_text(JOBS)
    yield site
    site.app.close()


def burst(*arguments: str, exit_code: int = 0) -> str:
    return python("-m", "kelpie", "worker", "jobs", *arguments, "--burst", exit_code=exit_code)


def await_line(process: "subprocess.Popen[str]", start: str) -> str:
    assert process.stdout
    return next(line for line in process.stdout if line.startswith(start))


def await_end(output: str) -> None:
    """Wait until the program that the output names has ended."""
    (pid,) = re.findall(r"^program (\d+)", output, re.MULTILINE)
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            if ") Z " in Path(f"/proc/{pid}/stat").read_text():
                return
        except OSError:
            return
        assert time.monotonic() < deadline, "the program runs on"
        time.sleep(0.01)


@pytest.mark.parametrize(
    ("kind", "how", "slots", "place"),
    [
        ("hang", "call", ONE_SLOT, "threading.Event().wait()"),
        ("hang", "regex", ONE_SLOT, "re.match("),
        ("ahang", "", THREADS, "asyncio.Event().wait()"),
    ],
)
def test_a_time_out_interrupts_the_task(
    site: Site, kind: str, how: str, slots: str, place: str
) -> None:
    before = site.enqueue("pids")
    job = site.enqueue(kind, {"how": how}, timeout=0.5)
    output = burst(slots, f"--stuck-after={PATIENCE}")
    (hook,) = re.findall("^hook .*", output, re.MULTILINE)
    assert hook.startswith(f"hook {kind} TimedOut")
    assert place in hook
    assert "finally\n" in output
    assert re.search(f"ERROR .* job {job.id} .* is dead", output)
    assert re.findall(r"lifespan ends (\d+)", output) == [str(before.result(0)[0])]
    with pytest.raises(kelpie.JobDead):
        job.result(0)


def test_a_thread_gets_stopped_when_it_is_stuck(site: Site) -> None:
    site.enqueue("hang", {"how": "loop"}, timeout=0.5)
    output = burst(THREADS, "--stuck-after=0.1")
    assert "ignores its stop" in output
    assert "finally\n" in output
    assert len(re.findall("^hook hang TimedOut .*time.sleep", output, re.MULTILINE)) == 1


def test_another_process_calls_the_hook_for_a_task_that_holds_the_gil(site: Site) -> None:
    site.enqueue("hang", {"how": "gil"}, timeout=0.5)
    output = burst(THREADS, "--stuck-after=0.1")
    assert len(re.findall("^hook hang TimedOut .*PyDLL", output, re.MULTILINE)) == 1


def test_a_task_that_reads_stopped_is_not_interrupted(site: Site) -> None:
    site.enqueue("polite", timeout=0.5)
    assert "leaves by itself" in burst(ONE_SLOT, f"--stuck-after={PATIENCE}")


@pytest.mark.parametrize(
    ("kind", "payload", "slots"),
    [
        ("shell", {}, ONE_SLOT),
        ("shell", {}, THREADS),
        ("hang", {"how": "system"}, THREADS),
        ("hang", {"how": "pool"}, THREADS),
        ("hang", {"how": "read"}, THREADS),
        ("in_executor", {}, THREADS),
    ],
)
def test_a_cancel_ends_the_programs_of_the_task(
    site: Site, kind: str, payload: dict[str, str], slots: str
) -> None:
    job = site.enqueue(kind, payload)
    with worker("jobs", slots, "--heartbeat=0.05", f"--stuck-after={10 * PATIENCE}") as process:
        program = await_line(process, "program")
        job.cancel()
        await_end(program)


def test_a_cancel_spares_a_program_that_other_jobs_may_use(site: Site) -> None:
    os.mkfifo("go")
    first = site.enqueue("start_helper")
    with worker("jobs", THREADS, "--heartbeat=0.05") as process:
        helper = await_line(process, "program")
        second = site.enqueue("use_helper")
        await_line(process, "waits")
        first.cancel()
        later = site.enqueue("pids").result(PATIENCE)  # it needs the slot of the first
        Path("go").write_text("")
        assert second.result(PATIENCE) == "hello\n"
        assert await_line(process, "lifespan ends").split()[-1] != str(later[0])
        await_end(helper)


def test_a_task_can_send_os_system_to_a_pool(site: Site) -> None:
    job = site.enqueue("map_system")
    burst(ONE_SLOT)
    assert job.result(0) == [0]


def test_a_stop_reaches_the_task_although_the_search_for_programs_fails(site: Site) -> None:
    before, job = site.enqueue("pids"), site.enqueue("break_worker", {"part": "programs"})
    with worker("jobs", ONE_SLOT, "--heartbeat=0.05", f"--stuck-after={PATIENCE}") as process:
        await_line(process, "broken")
        job.cancel()
        assert site.enqueue("pids").result(PATIENCE) == before.result(PATIENCE)


@pytest.mark.parametrize("kind", ["break_worker", "abreak_worker"])
def test_a_process_that_loses_a_slot_to_an_error_is_replaced(site: Site, kind: str) -> None:
    site.enqueue(kind, {"part": "finish"})
    output = burst(THREADS)
    assert "OSError: broken on purpose" in output
    assert f"hook {kind} ChildProcessError" in output


def test_a_worker_that_stops_waits_for_a_process_to_call_the_hook(site: Site) -> None:
    os.mkfifo("go")
    site.enqueue("use_helper")
    with worker("jobs", THREADS, "--grace=0", "--preload") as process:
        await_line(process, "waits")
        Path("slow").touch()
        process.terminate()
        await_line(process, "hook use_helper Stopped")
        process.wait(PATIENCE)


def test_the_programs_end_with_a_killed_worker(site: Site) -> None:
    site.enqueue("hang", {"how": "system"})
    command = [sys.executable, "-m", "kelpie", "worker", "jobs"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            program = await_line(process, "program")
        finally:
            os.kill(process.pid, signal.SIGKILL)
    await_end(program)


def test_a_crash_names_its_signal_and_leaves_no_program(site: Site) -> None:
    job, following = site.enqueue("crash"), site.enqueue("pids")
    output = burst(ONE_SLOT)
    await_end(output)
    assert f"job {job.id} (crash) has crashed" in output
    assert "hook crash ChildProcessError 'its process ended with signal 9'" in output
    with pytest.raises(kelpie.JobDead, match="its process ended with signal 9"):
        job.result(0)
    assert following.result(0)


def test_with_one_slot_a_task_can_set_signals_and_end_a_forked_pool(site: Site) -> None:
    jobs = site.enqueue("set_signal"), site.enqueue("pool")
    burst(ONE_SLOT)
    assert [job.result(0) for job in jobs] == [True, True]


def test_a_process_is_replaced_after_so_many_jobs(site: Site) -> None:
    jobs = [site.enqueue("pids") for _ in range(4)]
    output = burst("--max-jobs-per-process=2")
    pids = [job.result(0)[0] for job in jobs]
    assert max(map(pids.count, pids)) <= 2
    assert all(f"lifespan ends {pid}" in output for pid in pids)


def test_a_process_is_replaced_when_it_has_grown(site: Site) -> None:
    jobs = [
        site.enqueue("pids", {"keep": size}, group="g", order="strict", max_attempts=2)
        for size in (0, 100 << 20, 0)
    ]
    burst(ONE_SLOT, "--max-memory=100M")
    first, second, third = (job.result(0)[0] for job in jobs)
    assert first == second != third


@pytest.mark.parametrize("as_main", [False, True])
def test_with_preload_all_processes_share_one_import(site: Site, as_main: bool) -> None:
    jobs = [site.enqueue("pids") for _ in range(2)]
    python("jobs.py") if as_main else burst("--preload", "--max-jobs-per-process=1")
    (first, loader), (second, same_loader) = (job.result(0) for job in jobs)
    assert len({first, second, loader}) == 3
    assert loader == same_loader
    await_end(f"program {loader}")


def test_a_queue_without_a_task_gets_a_warning(site: Site) -> None:
    output = burst(f"--queues={site.queue},{site.queue}-typo")
    assert f"no task is declared for these queues: {site.queue}-typo\n" in output
