"""Measure Kelpie's clients beside Celery and BullMQ, or check that a worker's memory is flat.

make bench-clients runs this in a copy of the folder, with the packages installed. It needs Linux.
test/bench/README.md has the method, and docs/evidence/figures-peers.md the results.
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
from systems import BARS, KELPIE_COMPLETED, SYSTEMS, System

HERE = Path(__file__).parent
KELPIE = os.environ["KELPIE_TEST_BINARY"]
AGE = os.environ["KELPIE_TEST_AGE"]
RUN_LIMIT = 600  # seconds; then the worker is killed
MEMORY_JOBS = 500_000
MEMORY_GROWTH = 8 << 20  # bytes over 300,000 jobs: a leak of 28 bytes a job is more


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
    cpu: dict[str, float]  # microseconds a job, of client, node and Redis
    memory: list[int]  # resident bytes of the client's processes, after every 500 jobs


def make_token() -> str:
    """Write the token file of the node. The limit of requests is out of the way."""
    flags = "--name bench --role enqueue,work --queue bench --requests 1000000 --file tokens"
    command = [KELPIE, "token", "new", *flags.split()]
    return subprocess.check_output(command, stderr=subprocess.DEVNULL, text=True).strip()


@contextmanager
def kelpie_node() -> Iterator[int]:
    """Run a node for the clients, and yield its pid."""
    address = f"127.0.0.1:{free_port()}"
    api = os.environ["KELPIE_API"] = f"http://{address}"
    flags = f"--workers off --gossip 127.0.0.1:0 --log-level error --http {address}"
    flags += " --http-tokens tokens"
    with running(KELPIE, "node", *flags.split()) as node:
        wait_until("it was ready", node, lambda: urllib.request.urlopen(f"{api}/readyz").read())
        yield node.pid


@contextmanager
def aged_queue() -> Iterator[None]:
    """Give Kelpie's queue the history, the producers and the running jobs of an hour of work."""
    ready = Path("aged")
    ready.unlink(missing_ok=True)
    flags = f"-address {os.environ['KELPIE_REDIS']} -queue bench -out {ready}"
    with running(AGE, *flags.split()) as age:
        wait_until("the queue was prepared", age, ready.exists)
        yield


def measure(system: System, jobs: int, redis: Redis, redis_pid: int) -> Run:
    """Let a producer fill an empty Redis, or a worker empty a full one. Each job counts once."""

    earlier = 0  # the running jobs of the prepared queue

    def stored() -> int:
        sizes = {b"list": "LLEN", b"hash": "HLEN"}
        ask: Callable[..., bytes] = redis.execute_command
        held = sum(int(ask(sizes.get(ask("TYPE", key), "EXISTS"), key)) for key in system.keys)
        return held - int(ask("ZCARD", KELPIE_COMPLETED)) - earlier

    assert jobs // 5 % 500 == 0, "the clock starts at a line of tally"
    redis.flushall()
    Path("seen").write_bytes(bytes(jobs))
    Path("payloads").write_text("".join(f"{payload(n)}\n" for n in range(jobs)))
    with ExitStack() as stack:
        pids = {"client": [], "node": [], "Redis": [redis_pid]}
        if system.is_kelpie:
            stack.enter_context(aged_queue())
            earlier = stored()
            pids["node"] = [stack.enter_context(kelpie_node())]

        if system.fill:
            subprocess.run(system.fill, check=True)
            if stored() != jobs:
                sys.exit(f"{system.name}: Redis has {stored()} of {jobs} jobs")

        client = stack.enter_context(running(*system.command))
        limit = Timer(RUN_LIMIT, os.killpg, (client.pid, SIGKILL))
        limit.start()
        stack.callback(limit.cancel)

        def sample() -> tuple[float, dict[str, int]]:
            return time.monotonic(), {name: stat(some, 14, 15) for name, some in pids.items()}

        memory = []
        began, before = sample()
        marks = (line for line in client.stdout or () if line.startswith(b"handled "))
        for handled, _ in zip(range(500, jobs + 1, 500), marks, strict=False):
            if handled == jobs // 5:
                pids["client"] = family(client.pid)
                began, before = sample()
            if handled >= jobs // 5:
                memory.append(stat(pids["client"], 24) * os.sysconf("SC_PAGE_SIZE"))
        if system.fill:
            wait_until("all jobs were acknowledged", client, lambda: stored() == 0)
        ended, after = sample()
        if not system.fill and (client.wait() or stored() != jobs):
            sys.exit(f"{system.name}: Redis has {stored()} of {jobs} jobs")

    if (once := Path("seen").read_bytes().count(1)) != jobs:
        sys.exit(f"{system.name}: only {once} of {jobs} jobs counted exactly once")
    timed = jobs - jobs // 5
    tick = 1e6 / os.sysconf("SC_CLK_TCK")
    cpu = {name: (after[name] - before[name]) * tick / timed for name in pids}
    return Run(timed / (ended - began), cpu, memory)


def with_range(ratios: list[float]) -> str:
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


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
        "| system | jobs/s | range | µs of CPU a job | client | node | Redis |\n"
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
            ratios = [a.rate / b.rate for a, b in zip(runs[ours], runs[peer], strict=True)]
            verdict = "reaches" if median(ratios) >= bar else "misses"
            print(f"{ours}: {with_range(ratios)} times {peer}, {verdict} {bar}")


def compare_flows(systems: list[System], rounds: int, size: int, shape: str, redis: Redis) -> None:
    """Time a batch with one callback, or many chains, from the first start until the last job."""
    starts: dict[str, list[float]] = {system.name: [] for system in systems}
    ends: dict[str, list[float]] = {system.name: [] for system in systems}
    for i in range(rounds):
        for system in systems[:: -1 if i % 2 else 1]:
            redis.flushall()
            with kelpie_node() if system.is_kelpie else nullcontext():
                limit = RUN_LIMIT + size / 1000
                times = subprocess.check_output([*system.flow, str(size), shape], timeout=limit)
            start, end = map(float, times.split())
            starts[system.name].append(start)
            ends[system.name].append(end)
            print(f"round {i + 1}: {system.name} {end:.2f} s", file=sys.stderr)

    title = f"{size:,} {'chains' if shape == 'chains' else 'jobs'}"
    print(f"| {title} | s until the last job | range | s of the start |\n{'| --- ' * 4}|")
    for name, some in ends.items():
        spread = f"{min(some):.2f} to {max(some):.2f}"
        print(f"| {name} | {median(some):.2f} | {spread} | {median(starts[name]):.2f} |")
    for ours, peer, _ in BARS:
        if ours in ends and peer in ends:
            ratios = [b / a for a, b in zip(ends[ours], ends[peer], strict=True)]
            print(f"{ours}: {with_range(ratios)} times as fast as {peer}")


def is_flat(system: System, run: Callable[[System, int], Run]) -> bool:
    """Compare the second fifth of the jobs with the last one."""
    program, *arguments = system.command
    jobs = MEMORY_JOBS
    if program == "node":
        # Two habits of V8 would look like a leak. V8 enlarges its young generation, so the first
        # two flags give that generation a fixed size. V8 also leaves garbage in its old
        # generation for millions of jobs, so the last flag lets tally.mjs collect the garbage.
        flags = ("--min-semi-space-size=16", "--max-semi-space-size=16", "--expose-gc")
        system = replace(system, command=(program, *flags, *arguments))
        jobs *= 3  # the worker needs about 300,000 jobs to reach its size
    memory = run(system, jobs).memory
    fifth = len(memory) // 4
    early, late = median(memory[:fifth]), median(memory[-fifth:])
    flat = late - early < MEMORY_GROWTH
    print(
        f"{system.name}: {early / 2**20:.1f} MiB early and {late / 2**20:.1f} MiB late"
        f" in {jobs:,} jobs: {'flat' if flat else 'it grows'}"
    )
    return flat


def parse_arguments() -> tuple[argparse.Namespace, list[System]]:
    parser = argparse.ArgumentParser(prog="make bench-clients", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="runs of each system (default 3)")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--memory", action="store_true", help="fail if the memory of a worker grows")
    mode.add_argument("--flow", type=int, metavar="N", help="time N jobs with one callback")
    mode.add_argument("--chains", type=int, metavar="N", help="time N flows of three jobs in a row")
    parser.add_argument(
        "systems", nargs="*", help="only these: whole names, or parts of names such as enqueue"
    )
    args = parser.parse_args()
    words = args.systems or (["python-100", "typescript-100"] if args.memory else [""])
    flow_size = args.flow if args.chains is None else args.chains
    known = [system for system in SYSTEMS if system.flow or not flow_size]
    parts = set(words) - {system.name for system in known}  # bullmq-10 must not select bullmq-100
    systems = [s for s in known if s.name in words or any(part in s.name for part in parts)]
    if flow_size is not None and flow_size < 1:
        parser.error("--flow and --chains need a number of at least 1")
    if not systems or args.rounds < 1:
        parser.error(f"give at least one round, and choose from {', '.join(s.name for s in known)}")
    return args, systems


def main() -> None:
    args, systems = parse_arguments()
    signal(SIGTERM, lambda *_: sys.exit(143))  # stops the servers, as Ctrl-C does
    os.chdir(HERE)
    for file in HERE.glob("*.mjs"):  # Node finds a package from the folder of the program
        Path(os.environ["KELPIE_TEST_TYPESCRIPT"], file.name).write_text(file.read_text())
    os.environ["KELPIE_TOKEN"] = make_token()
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
            return measure(system, jobs, redis, server.pid)

        if args.flow:
            compare_flows(systems, args.rounds, args.flow, "batch", redis)
        elif args.chains:
            compare_flows(systems, args.rounds, args.chains, "chains", redis)
        elif not args.memory:
            compare(systems, args.rounds, run)
        elif not all(is_flat(system, run) for system in systems):
            sys.exit(1)


if __name__ == "__main__":
    main()
