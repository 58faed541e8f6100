"""The entry point of a child process, which is where a worker runs its handlers.

Before the child loads the app and starts its Runner, it prepares for its own end. It gets its own
process group, so that it can be killed together with all programs that its handlers start. It
ignores SIGTERM and Ctrl-C, because the parent decides how to shut down. And it dies when the parent
dies, since no heartbeats would then keep its jobs from running elsewhere too.
"""

from __future__ import annotations

import faulthandler
import os
import signal
import sys
import traceback
from multiprocessing.connection import Connection

from . import log_queue, programs, start_method, started
from .protocol import INTERRUPT_SIGNAL, STACKS_SIGNAL, STOP_SIGNALS, Marks, Setup
from .runner import Runner
from .running import on_interrupt_signal, programs_of_running_job


def main(
    setup: Setup, marks: Marks, pipe: Connection, lifeline: Connection, stacks: Connection
) -> None:
    """Run the child until the parent ends it.

    `pipe` carries the messages of protocol.py. `lifeline` carries nothing, and closes when the
    parent dies. `stacks` gets the stacks of all threads just before the parent kills this child.
    """
    if hasattr(os, "setsid"):
        os.setsid()  # so its programs share its process group, and a terminal cannot stop them
        for connection in pipe, lifeline, stacks:
            os.set_inheritable(connection.fileno(), False)
        _end_with_parent(lifeline)
        _set_signals(stacks)
    started.watch(programs_of_running_job)
    if hasattr(sys.stdout, "reconfigure"):  # a child may be killed, and its buffer with it
        sys.stdout.reconfigure(line_buffering=True)
    try:
        _work(setup, marks, pipe)
    except Exception:  # multiprocessing would print it, and never exit if stderr is blocked
        log_queue.write_last_words(traceback.format_exc().rstrip())
        sys.exit(1)
    finally:
        log_queue.flush()  # a child of the fork server skips atexit


def _work(setup: Setup, marks: Marks, pipe: Connection) -> None:
    start_method.reset()
    app = setup.target.load()
    start_method.prepare_descendants()
    with app._hooks.lifespan():
        runner = Runner(app, setup, pipe, marks)
        runner.run()
    programs.end(runner.spared)


def _end_with_parent(lifeline: Connection) -> None:
    """Let Linux kill this process group when the pipe closes, even if a handler holds the GIL."""
    if sys.platform == "linux":
        import fcntl

        fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    if lifeline.poll():
        os._exit(1)


def _set_signals(stacks: Connection) -> None:
    # systemd signals all processes of a service, but only the parent may act on that. Use an empty
    # handler, because the programs that handlers start would inherit SIG_IGN.
    for number in STOP_SIGNALS:
        signal.signal(number, _ignore)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
    os.register_at_fork(after_in_child=_reset_signals)
    signal.signal(INTERRUPT_SIGNAL, on_interrupt_signal)
    # With `chain`, the signal kills the process after the dump. Otherwise a handler could mistake a
    # system call that the signal has cut short for a success.
    faulthandler.register(STACKS_SIGNAL, stacks.fileno(), chain=True)


def _ignore(*_: object) -> None:
    pass


def _reset_signals() -> None:
    """A process that a handler forks must end at SIGTERM, as multiprocessing expects."""
    if signal.getsignal(signal.SIGTERM) is _ignore:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
    if signal.getsignal(signal.SIGINT) is _ignore:
        signal.signal(signal.SIGINT, signal.default_int_handler)
