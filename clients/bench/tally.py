"""What a Python handler of the benchmark does with a job. tally.mjs is the same for Node."""

import json
import mmap
import os
from typing import Any

# One byte for each job, shared by all processes of the worker.
with open("seen", "r+b") as file:
    seen = mmap.mmap(file.fileno(), 0)


def count(n: int) -> None:
    """Count job n, and tell compare.py about every 500th."""
    seen[n] += 1
    if n % 500 == 499:
        os.write(1, b"handled %d\n" % (n + 1))


def payloads() -> list[dict[str, Any]]:
    """Return the jobs that a producer enqueues."""
    with open("payloads") as lines:
        return [json.loads(line) for line in lines]
