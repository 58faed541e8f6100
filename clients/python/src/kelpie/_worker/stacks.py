"""Shows where a handler hangs, for the error of a job that has timed out.

A timeout is noticed by the parent process, and not caused by an exception, so it comes without a
traceback. This module builds one from the handler's thread, from its coroutine, or from the dump
that a child process writes before it is killed. Kelpie's frames above the handler are left out.
"""

from __future__ import annotations

import os
import re
import sys
import traceback
from collections.abc import Iterable, Iterator
from types import FrameType
from typing import Any

from .. import _attempt

_WORKER = os.path.dirname(__file__) + os.sep
_DUMPED_FRAME = re.compile(r'File "(.*)", line (\d+) in (.*)')


def of_thread(ident: int | None) -> str:
    frame = sys._current_frames().get(ident or 0)
    return _format(traceback.extract_stack(frame)) if frame else ""


def of_coroutine(coroutine: Any) -> str:
    return _format(traceback.StackSummary.extract(_awaited(coroutine)))


def of_dump(dump: str) -> str:
    """Return the stacks of all handlers in the output of faulthandler."""
    threads = [thread for thread in dump.split("\n\n") if _attempt.__file__ in thread]
    return "\n".join(
        _format(
            traceback.FrameSummary(file, int(line), function)
            for file, line, function in reversed(_DUMPED_FRAME.findall(thread))
        )
        for thread in threads
    )


def _awaited(coroutine: Any) -> Iterator[tuple[FrameType, int]]:
    while frame := getattr(coroutine, "cr_frame", None):
        yield frame, frame.f_lineno
        coroutine = coroutine.cr_await


def _format(frames: Iterable[traceback.FrameSummary]) -> str:
    """Format the frames below the last frame of _attempt.py, which has called the handler."""
    own: list[traceback.FrameSummary] = []
    for frame in frames:
        if frame.filename == _attempt.__file__:
            own = []
        elif not frame.filename.startswith(_WORKER):
            own.append(frame)
    return "".join(traceback.format_list(own))
