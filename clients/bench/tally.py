"""What a Python handler of the benchmark does with a job. tally.mjs is the same for Node."""

import mmap
import os

# One byte for each job, shared by all processes of the worker.
with open("seen", "r+b") as file:
    seen = mmap.mmap(file.fileno(), 0)


def count(n: int) -> None:
    """Count job n, and tell compare.py about every 500th."""
    seen[n] += 1
    if n % 500 == 499:
        os.write(1, b"handled %d\n" % (n + 1))
