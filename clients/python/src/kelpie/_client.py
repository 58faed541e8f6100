"""Makes the HTTP calls of an App, such as enqueue, cancel and the wait for a result.

_transport.py repeats a failed request at the next node (a Kelpie server). But if only the answer
was lost, the first request has already taken effect. This module decides for each call what a
repeat means. For example, a node stores a job with the id "a", and its answer is lost. The repeat
is refused because job "a" exists, and the caller must still see a success.

Each call collects its failed tries in a list `failures`, and `_applied(failures)` says whether one
of them may have taken effect. If no node answers in time, a call that changes something raises
OutcomeUnknown in that case, and otherwise Unavailable. A call that would do harm twice, such as
`copy`, is not repeated after a lost answer.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
import time
import warnings
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Protocol, TypeAlias, TypeVar
from urllib.parse import quote, urlencode

from ._batches import body_of, parts_of
from ._codec import encode
from ._edit import EDITABLE
from ._errors import (
    APIError,
    BadInput,
    Conflict,
    FlowExists,
    JobExists,
    JobGone,
    KelpieError,
    NotFound,
    OutcomeUnknown,
    QueueFull,
    TooLarge,
    Unauthorized,
    Unavailable,
)
from ._request import Request, duration_text, text_of
from ._sharing import Sharing
from ._stops import Stops
from ._threads import in_thread
from ._transport import (
    MAX_BODY,
    REDIS_AWAY,
    Interrupt,
    Node,
    NodeFailure,
    Settings,
    Transport,
    token_refused,
)

T = TypeVar("T")
Record: TypeAlias = dict[str, Any]
"""What a node says about a job or a flow."""

log = logging.getLogger("kelpie")

ENDED = ("completed", "dead", "cancelled")
_FLOW_ENDED = ("completed", "failed", "cancelled")
_FLOW_RATE = 100_000  # bytes a second; a node that stores a flow more slowly counts as silent
_LAST_TRY = 1.0  # seconds for the last try of a save, when its handler must end
_WAIT = 10.0  # seconds of one long poll; a node that hangs delays a result this long


class Backend(Protocol):
    """Where the calls of an App go: to the nodes, or to the test helper."""

    def enqueue(self, job: Request[Any]) -> Record: ...

    async def aenqueue(self, job: Request[Any]) -> Record: ...

    def enqueue_many(
        self, jobs: Sequence[Request[Any]], key: str | None
    ) -> list[Record | KelpieError]: ...

    def wait(self, queue: str, id: str, deadline: float, interrupt: Interrupt) -> Record: ...

    def output(
        self, queue: str, id: str, fence: int, start: int, deadline: float, interrupt: Interrupt
    ) -> Record: ...

    def read(self, queue: str, id: str) -> Record: ...

    def cancel(self, queue: str, id: str) -> bool: ...

    def reschedule(self, queue: str, id: str, due: dict[str, str]) -> Record: ...

    def retry(self, queue: str, id: str) -> bool: ...

    def edit(self, queue: str, id: str, changes: dict[str, Any]) -> Record: ...

    def copy(self, queue: str, id: str, changes: dict[str, Any]) -> Record: ...

    def signal(self, queue: str, id: str, name: str, value: bytes) -> None: ...

    def request(self, method: str, path: str, body: Any, *, may_repeat: bool = False) -> Any: ...

    def start_flow(self, file: bytes, query: dict[str, str], traceparent: str | None) -> None: ...

    def wait_flow(self, id: str, deadline: float, interrupt: Interrupt) -> Record: ...


def segment(name: str) -> str:
    """Quote a part of a path."""
    if not name:
        raise ValueError("an id or a name must not be empty")
    return name.replace(".", "%2E") if name in (".", "..") else quote(name, safe="")


def flow_path(id: str) -> str:
    return f"/v1/flows/{segment(id)}"


class Client:
    """The Backend that talks to real nodes."""

    def __init__(self, settings: Settings) -> None:
        self.transport = Transport(settings)
        self._timeout = settings.request_timeout
        self._sharing = Sharing(self.transport)
        self._silence = (-math.inf, "")  # when a call last gave up without an answer, and why

    def _call(
        self,
        send: Callable[[Node], T],
        failures: list[NodeFailure],
        key: str | None = None,
        key_name: str = "idempotency_key",
        deadline: float | None = None,
    ) -> T:
        """Call `send` with one node after another until a node answers, or the deadline passes.

        The error OutcomeUnknown names `key`, with which the user can safely repeat the call.
        """
        try:
            return self._repeat(send, deadline or self._deadline(), failures)
        except NodeFailure:
            if not _applied(failures):
                raise _refusal(failures) from None
            hint = f"; a repeat with {key_name}={key!r} is safe" if key else ""
            why = _causes(failures)
            raise OutcomeUnknown(f"the call may have been applied: {why}{hint}", key) from None

    def _repeat(self, send: Callable[[Node], T], deadline: float, failures: list[NodeFailure]) -> T:
        """Try the nodes, unless another call has found them silent since this call's deadline.

        Async calls may wait in line for a thread. During an outage, each of them would otherwise
        sit through its own timeouts, one call after another.
        """
        silent_at, cause = self._silence
        if silent_at > deadline:
            failures.append(NodeFailure(cause, applied=False))
            raise failures[-1]
        try:
            return self.transport.call(send, deadline, failures)
        except NodeFailure as last:
            if not last.status:
                self._silence = time.monotonic(), str(last)
            raise

    def _deadline(self) -> float:
        return time.monotonic() + self.transport.settings.retry_for

    def enqueue(self, job: Request[Any]) -> Record:
        """Store one job. Its first try may share a request with other calls: see _sharing.py."""
        key, sharing, caller = job.idempotency_key or _new_key(), self._shared(), object()
        shared, deadline = None, self._deadline()
        try:
            shared = sharing.enter(caller, job, key, deadline)
            first = shared.result() if shared else []
            if isinstance(first, dict):
                return _stored(first)
            return self._alone(job, key, first, deadline)
        finally:
            sharing.leave(caller)
            if shared:
                shared.cancel()  # withdraws the job if a signal has raised an exception here

    async def aenqueue(self, job: Request[Any]) -> Record:
        key, sharing, caller = job.idempotency_key or _new_key(), self._shared(), object()
        deadline = self._deadline()  # the wait for a thread counts too
        try:
            shared = sharing.enter(caller, job, key, deadline)
            first = await asyncio.wrap_future(shared) if shared else []
            if isinstance(first, dict):
                return _stored(first)
            return await in_thread(lambda: self._alone(job, key, first, deadline))
        finally:
            sharing.leave(caller)

    def _shared(self) -> Sharing:
        """Return this process's Sharing. A forked process lacks its parent's threads."""
        if self._sharing.pid != os.getpid():
            self._sharing = Sharing(self.transport)
        return self._sharing

    def _alone(
        self, job: Request[Any], key: str, failures: list[NodeFailure], deadline: float
    ) -> Record:
        """Send a job in requests of its own. `failures` lists how its earlier tries failed."""
        if len(job.body) >= MAX_BODY:
            raise _too_large(job)
        path, headers = f"/v1/queues/{job.queue}/jobs", _headers(key, job)

        def send(node: Node) -> Record:
            return node.send("POST", path, text_of(job), self._timeout, headers=headers).json(dict)

        try:
            return _stored(self._call(send, failures, key, deadline=deadline))
        except JobExists:
            if job.id and _applied(failures):
                return {"id": job.id}
            raise

    def enqueue_many(
        self, jobs: Sequence[Request[Any]], key: str | None
    ) -> list[Record | KelpieError]:
        """Store jobs in several requests, and return the stored job or an error for each.

        If the first request fails as a whole, its error is raised. If a later request fails, the
        rest is not sent.
        """
        key = key or _new_key()
        outcomes: list[Record | KelpieError] = []
        stops = Stops()
        for batch, skip in parts_of(jobs):
            try:
                outcomes += self._enqueue_batch(batch, key, len(outcomes) - skip, skip, stops)
            except KelpieError as error:
                if not outcomes:
                    raise
                unsent = Unavailable(f"the job was not sent: {error}")
                outcomes += [error] * len(batch)
                return outcomes + [unsent] * (len(jobs) - len(outcomes))
        return outcomes

    def _enqueue_batch(
        self, jobs: list[Request[Any]], key: str, offset: int, skip: int, stops: Stops
    ) -> list[Record | KelpieError]:
        """Send one request, whose first `skip` lines are placeholders: see _batches.py.

        `offset` is the position of its first line among all jobs of the call. `stops` remembers
        failed jobs, so that no later job of a strict group is stored behind a gap.
        """
        if len(jobs[0].body) >= MAX_BODY:  # such a job is alone in its batch
            stops.fail(jobs[0], _too_large(jobs[0]))
            return [_too_large(jobs[0])]
        body = body_of([*[None] * skip, *(None if stops.check(job) else job for job in jobs)])
        headers = _headers(f"{key}/{offset}" if offset else key, jobs[0])
        headers["Accept"] = headers["Content-Type"] = "application/jsonl"
        failures: list[NodeFailure] = []

        def send(node: Node) -> list[Record]:
            lines = node.send("POST", "/v1/jobs", body, self._timeout, headers=headers).lines()
            totals = lines.pop() if lines and isinstance(lines[-1], dict) else {}
            if "stored" not in totals or "error" in totals or len(lines) != skip + len(jobs):
                cause = totals.get("error", "the answer was cut")
                raise NodeFailure(f"{node.address}: {cause}", applied=True)
            return lines[skip:]

        try:
            lines = self._call(send, failures, key)
            outcomes = [_outcome(line) for line in lines]
            gaps = [bool(line.get("stops_group") or line.get("queue_full")) for line in lines]
        except (BadInput, Conflict, TooLarge) as error:  # no job was stored
            faults = {
                f["location"]: APIError(f["message"]) for f in error.problem.get("errors", ())
            }
            outcomes = [faults.get(f"line {skip + n + 1}", error) for n in range(len(jobs))]
            gaps = [not isinstance(error, Conflict)] * len(jobs)
        for n, (job, outcome) in enumerate(zip(jobs, outcomes, strict=True)):
            if not isinstance(outcome, KelpieError):
                continue
            if held := stops.check(job):
                outcomes[n] = held
            elif _applied(failures) and job.id and isinstance(outcome, APIError):
                # An earlier try may have stored this job. Nodes ignore the idempotency key for a
                # job with an id, and the error in a line has no type. So only a call for this job
                # alone tells whether the error means that the job exists.
                try:
                    outcomes[n] = self._alone(job, _new_key(), list(failures), self._deadline())
                except (APIError, QueueFull) as error:
                    outcomes[n] = error
                    if not isinstance(error, Conflict):
                        stops.fail(job, error)
            elif gaps[n]:
                stops.fail(job, outcome)
        return outcomes

    def wait(self, queue: str, id: str, deadline: float, interrupt: Interrupt) -> Record:
        with _gone_if_not_found():
            return self._wait(f"job {id}", _job_path(queue, id), _has_ended, deadline, interrupt)

    def output(
        self, queue: str, id: str, fence: int, start: int, deadline: float, interrupt: Interrupt
    ) -> Record:
        """Return an answer with new text, a new attempt or the end of the job."""

        def is_news(answer: Record) -> bool:
            has_moved_on = answer.get("next") != (start if answer.get("fence") == fence else 0)
            return has_moved_on or _has_ended(answer) or (answer["fence"] != fence and start > 0)

        path = f"{_job_path(queue, id)}/output?fence={fence}&from={start}"
        try:
            return self._wait(f"job {id}", path, is_news, deadline, interrupt)
        except NotFound as error:
            if "id" in error.problem:  # otherwise the answer is not about the job
                raise JobGone(str(error)) from None
            raise

    def read(self, queue: str, id: str) -> Record:
        with _gone_if_not_found():
            job: Record = self.request("GET", _job_path(queue, id), None)
            return job

    def wait_flow(self, id: str, deadline: float, interrupt: Interrupt) -> Record:
        return self._wait(f"flow {id}", flow_path(id), _has_flow_ended, deadline, interrupt)

    def _wait(
        self,
        what: str,
        path: str,
        is_wanted: Callable[[Record], bool],
        deadline: float,
        interrupt: Interrupt,
    ) -> Record:
        """Long-poll a path until `is_wanted` accepts the answer, or raise TimeoutError.

        The wait goes on through failures of nodes and of Redis.
        """

        def send(node: Node) -> Record:
            began = time.monotonic()
            wait = min(max(deadline - began, 0), _WAIT)
            target = f"{path}{'&' if '?' in path else '?'}wait={duration_text(wait)}"
            answer = node.send("GET", target, None, self._timeout, wait=wait, interrupt=interrupt)
            record: Record = answer.records(dict)
            # A node that shuts down ends its long polls early. Go on at another node.
            if not is_wanted(record) and time.monotonic() - began < wait / 2:
                raise NodeFailure(f"{node.address}: the node stops", applied=False)
            return record

        while True:
            until = min(deadline, time.monotonic() + _WAIT)
            failures: list[NodeFailure] = []
            try:
                record = self.transport.call(send, until, failures, interrupt)
                if is_wanted(record):
                    return record
                state = f"it is {record.get('state')}"
            except NodeFailure as failure:
                if self.transport.all_redirect(failures):
                    raise _refusal(failures) from None
                state = str(failure)
                if not interrupt.event.is_set():
                    log.warning("cannot read %s: %s", what, failure)
            if time.monotonic() >= deadline or interrupt.event.is_set():
                raise TimeoutError(f"{what} has not ended: {state}")

    def cancel(self, queue: str, id: str) -> bool:
        path = _job_path(queue, id) + "/cancel"
        failures: list[NodeFailure] = []
        try:
            with _gone_if_not_found():
                self._call(lambda n: n.send("POST", path, None, self._timeout).json(dict), failures)
        except Conflict as error:
            return error.problem.get("state") == "cancelled"
        except JobGone:
            if not _applied(failures):  # otherwise an earlier try has probably deleted the job
                raise
        return True

    def reschedule(self, queue: str, id: str, due: dict[str, str]) -> Record:
        path = _job_path(queue, id) + "/reschedule"
        failures: list[NodeFailure] = []

        def send(node: Node) -> Record:
            return node.send("POST", path, encode(due), self._timeout).json(dict)

        try:
            with _gone_if_not_found():
                return self._call(send, failures)
        except (Conflict, JobGone) as error:
            if _applied(failures):
                raise OutcomeUnknown(f"the job may have moved and then started: {error}") from None
            raise

    def retry(self, queue: str, id: str) -> bool:
        path = _job_path(queue, id) + "/retry"

        def send(node: Node) -> None:
            try:
                node.send("POST", path, None, self._timeout).json(dict)
            except NodeFailure as failure:
                if failure.applied:  # a repeat could retry a job that has died again
                    raise OutcomeUnknown(f"the job may have been retried: {failure}") from None
                raise

        try:
            with _gone_if_not_found():
                self._call(send, [])
        except Conflict as error:
            if error.problem.get("state", "dead") == "dead":
                raise
            return False
        return True

    def edit(self, queue: str, id: str, changes: dict[str, Any]) -> Record:
        """Change a stored job. A repeat is safe, even if the first try has moved the job."""
        path, body = _job_path(queue, id) + "/edit", _changes_text(changes)
        failures: list[NodeFailure] = []
        try:
            return self._call(lambda node: self._send_changes(node, path, body), failures)
        except (Conflict, JobGone, NotFound) as error:
            is_refused = isinstance(error, Conflict) and error.problem.get("state") in EDITABLE
            if _applied(failures) and not is_refused:
                raise OutcomeUnknown(f"the job may have been edited before this: {error}") from None
            raise

    def copy(self, queue: str, id: str, changes: dict[str, Any]) -> Record:
        path, body = _job_path(queue, id) + "/copy", _changes_text(changes)

        def send(node: Node) -> Record:
            try:
                return self._send_changes(node, path, body)
            except NodeFailure as failure:
                if failure.applied:  # a repeat could store a second copy
                    raise OutcomeUnknown(f"the job may have been copied: {failure}") from None
                raise

        return self._call(send, [])

    def _send_changes(self, node: Node, path: str, body: bytes) -> Record:
        with _gone_if_not_found():
            return node.send("POST", path, body, self._timeout).json(dict)

    def signal(self, queue: str, id: str, name: str, value: bytes) -> None:
        path = f"{_job_path(queue, id)}/signals/{segment(name)}"
        failures: list[NodeFailure] = []

        def send(node: Node) -> None:
            node.send("POST", path, value, self._timeout).json(dict)

        try:
            with _gone_if_not_found():
                self._call(send, failures)
        except JobGone as error:
            if _applied(failures):
                raise OutcomeUnknown(
                    f"the job may have got the signal and ended: {error}"
                ) from None
            raise

    def start_flow(self, file: bytes, query: dict[str, str], traceparent: str | None) -> None:
        """Start a flow. The query contains the flow's id, so a repeat starts no second flow."""
        path, timeout = f"/v1/flows?{urlencode(query)}", self._timeout + len(file) / _FLOW_RATE
        headers = {"Content-Type": "application/jsonl"}
        if traceparent:
            headers["traceparent"] = traceparent
        failures: list[NodeFailure] = []

        def send(node: Node) -> None:
            flow = node.send("POST", path, file, timeout, headers=headers).json(dict)
            for text in flow.get("warnings", []):
                warnings.warn(f"kelpie: {text}", RuntimeWarning, stacklevel=1)

        try:
            self._call(send, failures, query["id"], "id")
        except FlowExists:
            if not _applied(failures):
                raise

    def inputs(self, request: dict[str, str]) -> Record:
        """Return a page of the jobs that a running step of a flow has as inputs.

        Each node is tried once.
        """

        def send(node: Node) -> Record:
            answer = node.send("POST", "/v1/lease/inputs", encode(request), self._timeout)
            page: Record = answer.records(dict)
            if not isinstance(page.get("inputs"), list):
                raise answer.unexpected()
            return page

        try:
            return self.transport.call(send, 0, [])
        except NodeFailure as last:
            raise Unavailable(f"no node answered: {last}") from None

    def saved(self, request: dict[str, Any], is_last_try: bool) -> Record:
        """Read the saved values of a running job, or save one value. Each node is tried once.

        If some nodes refuse the call and the others are unreachable, repeating it would only let
        the job time out. So this raises the refusal, unless a node says that Redis is unavailable.
        """
        body, timeout = encode(request), _LAST_TRY if is_last_try else self._timeout

        def send(node: Node) -> Record:
            answer = node.send("POST", "/v1/lease/saved", body, timeout)
            record: Record = answer.json(dict)
            if record.get("status") not in ("ok", "cancelled", "lost"):
                raise answer.unexpected()
            return record

        return self._try_each(send)

    def write_output(self, entries: list[bytes], timeout: float) -> list[str]:
        """Send the output of running jobs, and return a status for each entry.

        Each node is tried once, and errors are raised as in `saved`.
        """

        def send(node: Node) -> list[str]:
            answer = node.send("POST", "/v1/lease/output", b"[%b]" % b",".join(entries), timeout)
            if len(statuses := answer.json(list)) != len(entries):
                raise answer.unexpected()
            return [status["status"] for status in statuses]

        return self._try_each(send)

    def _try_each(self, send: Callable[[Node], T]) -> T:
        refusal: APIError | None = None
        refusals: dict[str, Unauthorized] = {}
        failures: list[NodeFailure] = []
        for node in self.transport.round():
            try:
                return send(node)
            except (BadInput, TooLarge):
                raise
            except Unauthorized as error:  # another node may know the token
                refusals[node.address] = error
                refusal = token_refused(refusals)
            except APIError as error:
                refusal = error
            except NodeFailure as failure:
                failures.append(failure)
        if refusal and not any(failure.problem in REDIS_AWAY for failure in failures):
            raise refusal
        raise Unavailable(f"no node answered: {failures[-1]}")

    def request(self, method: str, path: str, body: Any, *, may_repeat: bool = False) -> Any:
        """Call any route. A POST that may have taken effect is repeated only if that is safe.

        It is safe if the route takes an idempotency key, or if the caller passes `may_repeat`.
        """
        if not path.startswith("/"):
            raise ValueError(f"path {path!r}: must begin with a slash, such as /v1/queues")
        method, text = method.upper(), None if body is None else encode(body)
        takes_key = method == "POST" and path.partition("?")[0].endswith(("/jobs", "/run"))
        headers = {"Idempotency-Key": _new_key()} if takes_key else {}
        wait = 60 if "wait=" in path else 0
        is_safe_to_repeat = method != "POST" or takes_key or may_repeat

        def ask(node: Node) -> Any:
            answer = node.send(method, path, text, self._timeout, wait=wait, headers=headers)
            if answer.status == 204:
                return None
            if answer.media == "application/json":
                return answer.json(object)
            if answer.media == "application/jsonl":
                return answer.lines()
            return answer.body

        def send(node: Node) -> Any:
            try:
                return ask(node)
            except NodeFailure as failure:
                if failure.applied and not is_safe_to_repeat:
                    self.transport.leave(node)
                    raise OutcomeUnknown(f"the call may have been applied: {failure}") from None
                raise

        try:
            return self._call(send, [])
        except OutcomeUnknown as error:
            if method != "GET":
                raise
            raise Unavailable(f"no node answered: {error.__context__}") from None


@contextlib.contextmanager
def _gone_if_not_found() -> Iterator[None]:
    try:
        yield
    except NotFound as error:
        if error.problem.get("type") != "/problems/not-found":
            raise
        raise JobGone(error.detail) from None


def _refusal(failures: Sequence[NodeFailure]) -> Unavailable:
    """Return the error for a call that has certainly had no effect.

    It is QueueFull if the last node that has answered reported a full queue.
    """
    answers = [failure for failure in failures if failure.problem]
    if answers and answers[-1].problem == "/problems/queue-full":
        return QueueFull(str(answers[-1]))
    return Unavailable(f"no node accepted the call: {_causes(failures)}")


def _causes(failures: Sequence[NodeFailure]) -> str:
    """Describe the last failure. If its node was silent, add what another node has answered."""
    answers = [failure for failure in failures if failure.problem]
    return "; ".join(dict.fromkeys(str(failure) for failure in [failures[-1], *answers[-1:]]))


def _stored(answer: Record) -> Record:
    """Return the answer to an enqueue, or raise BadInput if another job has used its key."""
    if answer.get("differs"):
        detail = (
            f"the job is not stored: its idempotency_key belongs to job {answer['id']},"
            " which has another payload, group or order"
        )
        raise BadInput(detail, 422, {"type": "/problems/bad-input", "detail": detail})
    return answer


def _outcome(line: Record) -> Record | KelpieError:
    """Read the answer for one of many jobs."""
    if "error" not in line:
        return line
    return QueueFull(line["error"]) if line.get("queue_full") else APIError(line["error"])


def _applied(failures: list[NodeFailure]) -> bool:
    """Return whether one of the failed tries may have taken effect."""
    return any(failure.applied for failure in failures)


def _has_ended(job: Record) -> bool:
    return job.get("state") in ENDED


def _has_flow_ended(flow: Record) -> bool:
    return flow.get("state") in _FLOW_ENDED


def _new_key() -> str:
    return os.urandom(16).hex()


def _headers(key: str, job: Request[Any]) -> dict[str, str]:
    headers = {"Idempotency-Key": key}
    if job.traceparent:
        headers["traceparent"] = job.traceparent
    return headers


def _job_path(queue: str, id: str) -> str:
    return f"/v1/queues/{segment(queue)}/jobs/{segment(id)}"


def _changes_text(changes: dict[str, Any]) -> bytes:
    if len(text := encode(changes)) >= MAX_BODY:
        raise TooLarge(f"the changes have {len(text)} bytes, and a payload may have 1 MiB", 413)
    return text


def _too_large(job: Request[Any]) -> TooLarge:
    return TooLarge(f"the job has {len(job.body)} bytes, and a payload may have 1 MiB", 413)
