"""Measure Kelpie's workers beside Celery and BullMQ, or check that their memory is flat.

make bench-clients runs this in a copy of the folder, with the packages installed. It needs Linux.
chaos/bench/README.md has the method and the results.
"""

import argparse
import os
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from signal import SIGKILL, SIGTERM, signal
from statistics import median
from threading import Timer

from redis import Redis, RedisError

HERE = Path(__file__).parent
KELPIE = os.environ["KELPIE_TEST_BINARY"]
RUN_LIMIT = 600  # seconds; then the worker is killed
MEMORY_JOBS = 500_000
MEMORY_GROWTH = 8 << 20  # bytes over 300,000 jobs: a leak of 28 bytes a job is more


@dataclass(frozen=True)
class System:
    """A worker, and the way its jobs get into Redis."""

    name: str
    jobs: int  # of one run, a multiple of 2,500: about four seconds
    worker: list[str]
    enqueue: list[str]  # reads a line for each job
    keys: list[str]  # the lists and hashes that have a job until it is acknowledged
    is_kelpie: bool = False
    flow: tuple[str, ...] = ()  # times a flow whose size is a further argument


def kelpie(name: str, jobs: int, *worker: str) -> System:
    enqueue = [KELPIE, "enqueue", "--queue", "bench", "--kind", "mail", "--file", "-"]
    return System(name, jobs, list(worker), enqueue, ["kelpie:{bench}:jobs"], is_kelpie=True)


def python(concurrency: int, jobs: int) -> System:
    worker = f"-m kelpie worker with_kelpie:app --processes 1 --concurrency {concurrency}"
    return kelpie(f"python-{concurrency}", jobs, os.environ["KELPIE_TEST_PYTHON"], *worker.split())


def typescript(concurrency: int, jobs: int) -> System:
    folder, slots = os.environ["KELPIE_TEST_TYPESCRIPT"], str(concurrency)
    system = kelpie(f"typescript-{slots}", jobs, "node", f"{folder}/with_kelpie.mjs", slots)
    return replace(system, flow=("node", f"{folder}/flow_kelpie.mjs", slots))


def celery(pool: str, concurrency: int, prefetch: int) -> System:
    worker = (
        "-W ignore -m celery --app with_celery --quiet worker"
        " --without-gossip --without-mingle --without-heartbeat"
        f" --pool {pool} --concurrency {concurrency} --prefetch-multiplier {prefetch}"
    )
    enqueue = [sys.executable, "with_celery.py"]
    return System(
        f"celery-{pool}", 2500, [sys.executable, *worker.split()], enqueue, ["bench", "unacked"]
    )


def bullmq(concurrency: int) -> System:
    program = ["node", "with_bullmq.mjs"]
    keys = ["bull:bench:wait", "bull:bench:active"]
    system = System(f"bullmq-{concurrency}", 20_000, [*program, str(concurrency)], program, keys)
    return replace(system, flow=("node", "flow_bullmq.mjs", str(concurrency)))


SYSTEMS = [
    celery("prefork", 2, 50),
    celery("solo", 1, 100),
    python(10, 7500),
    python(100, 20_000),
    bullmq(10),
    typescript(10, 12_500),
    bullmq(100),
    typescript(100, 30_000),
]

# Kelpie's worker, its peer, and the ratio that it should reach.
BARS = [
    ("python-10", "celery-prefork", 3),
    ("python-10", "celery-solo", 3),
    ("python-100", "celery-prefork", 3),
    ("python-100", "celery-solo", 3),
    ("typescript-10", "bullmq-10", 1),
    ("typescript-100", "bullmq-100", 1),
]


def payload(n: int) -> str:
    """Return 200 bytes of JSON."""
    return (
        f'{{"n":{n},"to":"ada@example.org","subject":"Your order has left","text":"'.ljust(198, "x")
        + '"}'
    )


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def wait_until(what: str, process: subprocess.Popen[bytes], done: Callable[[], object]) -> None:
    while process.poll() is None:
        with suppress(OSError, RedisError):
            if done():
                return
        time.sleep(0.005)
    sys.exit(f"{process.args!r} ended with {process.returncode} before {what}")


@contextmanager
def running(*command: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program in a process group of its own, and stop it with SIGTERM."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, start_new_session=True) as process:
        try:
            yield process
        finally:
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(30)
            with suppress(ProcessLookupError):
                os.killpg(process.pid, SIGKILL)


def family(pid: int) -> list[int]:
    """Return a process and all below it."""
    children = " ".join(path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/children"))
    return [pid, *(below for child in children.split() for below in family(int(child)))]


def stat(pids: list[int], *fields: int) -> int:
    """Sum fields of /proc/PID/stat, numbered as in proc(5)."""
    rows = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids)
    return sum(int(row[field - 3]) for row in rows for field in fields)


@dataclass(frozen=True)
class Run:
    """The figures of a run, without the first fifth of its jobs."""

    rate: float  # jobs a second
    cpu: dict[str, float]  # microseconds a job, of worker, node and Redis
    memory: list[int]  # resident bytes of the worker's processes, after every 500 jobs


@contextmanager
def kelpie_node() -> Iterator[int]:
    """Run a node for the clients, and yield its pid."""
    address = f"127.0.0.1:{free_port()}"
    api = os.environ["KELPIE_API"] = f"http://{address}"
    flags = f"--workers off --gossip 127.0.0.1:0 --log-level error --http-open --http {address}"
    with running(KELPIE, "node", *flags.split()) as node:
        wait_until("it was ready", node, lambda: urllib.request.urlopen(f"{api}/readyz").read())
        yield node.pid


def drain(system: System, jobs: int, redis: Redis, redis_pid: int) -> Run:
    """Fill an empty Redis, let a new worker empty it, and check that each job ran once."""

    def stored() -> int:
        sizes = {b"list": "LLEN", b"hash": "HLEN"}
        ask: Callable[..., bytes] = redis.execute_command
        return sum(int(ask(sizes.get(ask("TYPE", key), "EXISTS"), key)) for key in system.keys)

    assert jobs // 5 % 500 == 0, "the clock starts at a line of tally"
    redis.flushall()
    Path("seen").write_bytes(bytes(jobs))
    with ExitStack() as stack:
        pids = {"worker": [], "node": [], "Redis": [redis_pid]}
        if system.is_kelpie:
            pids["node"] = [stack.enter_context(kelpie_node())]

        form = '{{"payload":{}}}\n' if system.is_kelpie else "{}\n"
        lines = "".join(form.format(payload(n)) for n in range(jobs))
        subprocess.run(system.enqueue, input=lines.encode(), stdout=subprocess.DEVNULL, check=True)
        if stored() != jobs:
            sys.exit(f"{system.name}: Redis has {stored()} of {jobs} jobs")

        worker = stack.enter_context(running(*system.worker))
        limit = Timer(RUN_LIMIT, os.killpg, (worker.pid, SIGKILL))
        limit.start()
        stack.callback(limit.cancel)

        def sample() -> tuple[float, dict[str, int]]:
            return time.monotonic(), {name: stat(some, 14, 15) for name, some in pids.items()}

        memory = []
        began, before = sample()
        marks = (line for line in worker.stdout or () if line.startswith(b"handled "))
        for handled, _ in zip(range(500, jobs + 1, 500), marks, strict=False):
            if handled == jobs // 5:
                pids["worker"] = family(worker.pid)
                began, before = sample()
            if handled >= jobs // 5:
                memory.append(stat(pids["worker"], 24) * os.sysconf("SC_PAGE_SIZE"))
        wait_until("all jobs were acknowledged", worker, lambda: stored() == 0)
        ended, after = sample()

    if (once := Path("seen").read_bytes().count(1)) != jobs:
        sys.exit(f"{system.name}: only {once} of {jobs} jobs ran exactly once")
    timed = jobs - jobs // 5
    tick = 1e6 / os.sysconf("SC_CLK_TCK")
    cpu = {name: (after[name] - before[name]) * tick / timed for name in pids}
    return Run(timed / (ended - began), cpu, memory)


def compare(systems: list[System], rounds: int, run: Callable[[System, int], Run]) -> None:
    runs: dict[str, list[Run]] = {system.name: [] for system in systems}
    for i in range(rounds):
        for system in systems[:: -1 if i % 2 else 1]:
            runs[system.name].append(run(system, system.jobs))
            print(
                f"round {i + 1}: {system.name} {runs[system.name][-1].rate:,.0f} jobs/s",
                file=sys.stderr,
            )

    print(
        "| system | jobs/s | range | µs of CPU a job | worker | node | Redis |\n"
        + "| --- " * 7
        + "|"
    )
    for name, some in runs.items():
        rates = [r.rate for r in some]
        cpu = [median(r.cpu[part] for r in some) for part in some[0].cpu]
        cells = [f"{median(rates):,.0f}", f"{min(rates):,.0f} to {max(rates):,.0f}"]
        print("|", " | ".join([name, *cells, *(f"{us:.0f}" for us in [sum(cpu), *cpu])]), "|")
    for ours, peer, bar in BARS:
        if ours in runs and peer in runs:
            ratio = median(a.rate / b.rate for a, b in zip(runs[ours], runs[peer], strict=True))
            print(
                f"{ours}: {ratio:.2f} times {peer}, {'reaches' if ratio >= bar else 'misses'} {bar}"
            )


def compare_flows(systems: list[System], rounds: int, jobs: int, redis: Redis) -> None:
    """Time a batch with one callback, from the call that starts it until the callback runs."""
    starts: dict[str, list[float]] = {system.name: [] for system in systems}
    ends: dict[str, list[float]] = {system.name: [] for system in systems}
    for i in range(rounds):
        for system in systems[:: -1 if i % 2 else 1]:
            redis.flushall()
            with kelpie_node() if system.is_kelpie else nullcontext():
                limit = RUN_LIMIT + jobs / 1000
                times = subprocess.check_output([*system.flow, str(jobs)], timeout=limit)
            start, end = map(float, times.split())
            starts[system.name].append(start)
            ends[system.name].append(end)
            print(f"round {i + 1}: {system.name} {end:.2f} s", file=sys.stderr)

    print(f"| {jobs:,} jobs | s until the callback | range | s of the start |\n{'| --- ' * 4}|")
    for name, some in ends.items():
        spread = f"{min(some):.2f} to {max(some):.2f}"
        print(f"| {name} | {median(some):.2f} | {spread} | {median(starts[name]):.2f} |")
    for ours, peer, _ in BARS:
        if ours in ends and peer in ends:
            ratio = median(b / a for a, b in zip(ends[ours], ends[peer], strict=True))
            print(f"{ours}: {ratio:.2f} times as fast as {peer}")


def is_flat(system: System, run: Callable[[System, int], Run]) -> bool:
    """Compare the second fifth of the jobs with the last one."""
    memory = run(system, MEMORY_JOBS).memory
    fifth = len(memory) // 4
    early, late = median(memory[:fifth]), median(memory[-fifth:])
    flat = late - early < MEMORY_GROWTH
    print(
        f"{system.name}: {early / 2**20:.1f} MiB early and {late / 2**20:.1f} MiB late"
        f" in {MEMORY_JOBS:,} jobs: {'flat' if flat else 'it grows'}"
    )
    return flat


def parse_arguments() -> tuple[argparse.Namespace, list[System]]:
    parser = argparse.ArgumentParser(prog="make bench-clients", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="runs of each system (default 3)")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--memory", action="store_true", help="fail if the memory of a worker grows")
    mode.add_argument("--flow", type=int, metavar="N", help="time N jobs with one callback")
    parser.add_argument(
        "systems", nargs="*", help="only those whose names contain one of these words"
    )
    args = parser.parse_args()
    words = args.systems or (["python-100", "typescript-100"] if args.memory else [""])
    known = [system for system in SYSTEMS if system.flow or not args.flow]
    systems = [system for system in known if any(word in system.name for word in words)]
    if args.flow is not None and args.flow < 1:
        parser.error("--flow needs at least one job")
    if not systems or args.rounds < 1:
        parser.error(f"give at least one round, and choose from {', '.join(s.name for s in known)}")
    return args, systems


def main() -> None:
    args, systems = parse_arguments()
    signal(SIGTERM, lambda *_: sys.exit(143))  # stops the servers, as Ctrl-C does
    os.chdir(HERE)
    for file in HERE.glob("*.mjs"):  # Node finds a package from the folder of the program
        Path(os.environ["KELPIE_TEST_TYPESCRIPT"], file.name).write_text(file.read_text())
    port = free_port()
    os.environ["BENCH_REDIS"] = os.environ["KELPIE_REDIS"] = f"redis://127.0.0.1:{port}"
    flags = ["--bind", "127.0.0.1", "--port", str(port), "--save", "", "--loglevel", "warning"]
    with (
        running(os.environ["KELPIE_TEST_REDIS"], *flags) as server,
        Redis(port=port, host="127.0.0.1") as redis,
    ):
        wait_until(
            "it answered",
            server,
            lambda: f"'process_id': {server.pid}," in str(redis.info("server")),
        )

        def run(system: System, jobs: int) -> Run:
            return drain(system, jobs, redis, server.pid)

        if args.flow:
            compare_flows(systems, args.rounds, args.flow, redis)
        elif not args.memory:
            compare(systems, args.rounds, run)
        elif not all(is_flat(system, run) for system in systems):
            sys.exit(1)


if __name__ == "__main__":
    main()
