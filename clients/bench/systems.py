"""The programs that compare.py measures, and the ratios that Kelpie should reach."""

import os
import sys
from dataclasses import dataclass

PYTHON = os.environ["KELPIE_TEST_PYTHON"]
TYPESCRIPT = os.environ["KELPIE_TEST_TYPESCRIPT"]


@dataclass(frozen=True)
class System:
    """A worker or a producer. Producers read the jobs from the file `payloads`."""

    name: str
    jobs: int  # of one run, a multiple of 2,500: about four seconds
    command: tuple[str, ...]
    keys: tuple[str, ...]  # the lists and hashes that have a job until it is acknowledged
    fill: tuple[str, ...] = ()  # enqueues the jobs of a worker
    flow: tuple[str, ...] = ()  # times a flow whose size and shape are further arguments

    @property
    def is_kelpie(self) -> bool:
        """Whether it needs a node."""
        return self.keys == KELPIE_KEYS


KELPIE_KEYS = ("kelpie:{bench}:jobs",)
KELPIE_COMPLETED = "kelpie:{bench}:completed"  # they stay in `jobs` for their idempotency keys
CELERY_KEYS = ("bench", "unacked")
BULLMQ_KEYS = ("bull:bench:wait", "bull:bench:active")


def python(concurrency: int, jobs: int) -> System:
    worker = f"-m kelpie worker with_kelpie:app --processes 1 --concurrency {concurrency}"
    fill = (PYTHON, "with_kelpie.py", "fill")
    return System(f"python-{concurrency}", jobs, (PYTHON, *worker.split()), KELPIE_KEYS, fill)


def celery(pool: str, concurrency: int, prefetch: int) -> System:
    worker = (
        "-W ignore -m celery --app with_celery --quiet worker"
        " --without-gossip --without-mingle --without-heartbeat"
        f" --pool {pool} --concurrency {concurrency} --prefetch-multiplier {prefetch}"
    )
    fill = (sys.executable, "with_celery.py")
    return System(f"celery-{pool}", 2500, (sys.executable, *worker.split()), CELERY_KEYS, fill)


def node(name: str, jobs: int, mode: str, count: int, handler_ms: int = 0) -> System:
    """Return a program for Node. The mode is `work` or `enqueue`: see modes.mjs."""
    is_bullmq = name.startswith("bullmq")
    file = "{}_bullmq.mjs" if is_bullmq else TYPESCRIPT + "/{}_kelpie.mjs"
    program = ("node", file.replace("{}", "with"))
    has_flow = mode == "work" and count > 1 and not handler_ms
    return System(
        name,
        jobs,
        (*program, mode, str(count), str(handler_ms)),
        BULLMQ_KEYS if is_bullmq else KELPIE_KEYS,
        fill=(*program, "fill") if mode == "work" else (),
        flow=("node", file.replace("{}", "flow"), str(count)) if has_flow else (),
    )


SYSTEMS = [
    celery("prefork", 2, 50),
    celery("solo", 1, 100),
    python(1, 20_000),
    python(10, 20_000),
    python(100, 20_000),
    System("celery-enqueue", 5000, (sys.executable, "with_celery.py", "enqueue"), CELERY_KEYS),
    System("python-enqueue", 5000, (PYTHON, "with_kelpie.py", "enqueue"), KELPIE_KEYS),
    node("bullmq-1", 10_000, "work", 1),
    node("typescript-1", 30_000, "work", 1),
    node("bullmq-10", 20_000, "work", 10),
    node("typescript-10", 30_000, "work", 10),
    node("bullmq-100", 20_000, "work", 100),
    node("typescript-100", 30_000, "work", 100),
    node("bullmq-5ms", 5000, "work", 10, 5),
    node("typescript-5ms", 5000, "work", 10, 5),
    node("bullmq-enqueue", 10_000, "enqueue", 1),
    node("typescript-enqueue", 7500, "enqueue", 1),
    node("bullmq-50-callers", 40_000, "enqueue", 50),
    node("typescript-50-callers", 40_000, "enqueue", 50),
]

# Kelpie's program, its peer, and the ratio that it should reach.
BARS = [
    *((f"python-{n}", f"celery-{pool}", 8.0) for n in (1, 10, 100) for pool in ("prefork", "solo")),
    ("python-enqueue", "celery-enqueue", 1.0),
    ("typescript-1", "bullmq-1", 1.5),
    ("typescript-10", "bullmq-10", 1.4),
    ("typescript-100", "bullmq-100", 1.4),
    ("typescript-5ms", "bullmq-5ms", 1.0),
    ("typescript-enqueue", "bullmq-enqueue", 0.45),
    ("typescript-50-callers", "bullmq-50-callers", 1.0),
]
