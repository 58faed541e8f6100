"""Describes the steps of a flow (a workflow of jobs), before `App.start_flow` sends them.

A node gets the whole flow in one request, as a *flow file* of JSON lines: one line that defines
each step, and for a batch one more line for each payload. A Step encodes its lines when it is
created, so that an error is raised at the step that causes it. Metadata is added at the start.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from ._check import log_change
from ._codec import encode
from ._meta import with_meta
from ._request import (
    NO_PAYLOAD,
    EnqueueHook,
    JobOptions,
    Request,
    check_payload,
    check_request,
    combined,
    job_fields,
    new_request,
    sent_meta,
    tagged,
)
from ._task import Enqueuer

if TYPE_CHECKING:
    from typing_extensions import Unpack

Names: TypeAlias = str | Iterable[str]
When: TypeAlias = Literal["completed", "ended", "failed"]

# options that a step omits, because the flow itself keeps the results of its jobs
_KEPT_BY_FLOW = ("await", "retention")


@dataclass(frozen=True, slots=True)
class Step:
    """One step of a flow, for `App.start_flow`: a single job, or a batch of jobs of one task.

    Create it with `Step.job` or `Step.batch`, which both take the arguments below. All but `when`
    are the name of a step, or a list of names.

    Args:
        after: The earlier steps that must end before this step starts.
        inputs: Like `after`, but this step's jobs can also read the results of those steps, with
            `Job.results` or `Job.inputs`.
        when: How the earlier steps must end for this step to run. The default is "completed". Use
            "failed" for a fallback or an undo, and "ended" to run in either case.
        adds_to: The steps to which this step's jobs may add jobs with `Job.add`: this step itself,
            or batches that wait directly for it.
    """

    name: str
    # The step as JSON lines, in the form that is sent to Kelpie, but without metadata.
    _lines: bytes = field(repr=False)
    # the job from which the enqueue hooks build the step's metadata
    _job: Request[Any] | None = field(default=None, repr=False, compare=False)

    @staticmethod
    def job(
        name: str,
        request: Request[Any],
        *,
        after: Names = (),
        inputs: Names = (),
        when: When | None = None,
        adds_to: Names = (),
    ) -> Step:
        """Return a step with one job, such as `Step.job("scan", scan.request(17))`.

        The docstring of `Step` explains `after`, `inputs`, `when` and `adds_to`.
        """
        check_request(request)
        fields = json.loads(request.body) | {"idempotency_key": request.idempotency_key}
        return Step(name, _definition(name, fields, when, after, inputs, adds_to), request)

    @staticmethod
    def batch(
        name: str,
        task: Enqueuer[..., Any] | str,
        payloads: Iterable[Any] = (),
        *,
        after: Names = (),
        inputs: Names = (),
        when: When | None = None,
        adds_to: Names = (),
        **options: Unpack[JobOptions],
    ) -> Step:
        """Return a step with one job for each payload. All its jobs get the same options.

        Example::

            Step.batch("resize", resize, [resize.payload(path, 200) for path in paths])

        The batch may start empty, if an earlier step fills it with `Job.add`. For jobs that another
        program handles, `task` is their kind (job type), and each payload is any JSON value. The
        docstring of `Step` explains `after`, `inputs`, `when` and `adds_to`.
        """
        handler = None
        if isinstance(task, Enqueuer):
            options, handler = combined(task._options, options), task._handler
            task = task.kind
        if not isinstance(task, str):
            raise TypeError(f"step {name}: expected a task or a kind, got {type(task).__name__}")
        if isinstance(payloads, str | bytes | dict):
            raise TypeError(f"step {name}: expected a list of payloads, got one payload")
        fields = {"kind": task, "batch": True, **job_fields(options)}
        mark = handler.mark if handler else ""
        job = new_request(task, NO_PAYLOAD, fields, None, False, mark=mark)
        fields.pop("meta", None)
        lines = [_definition(name, fields, when, after, inputs, adds_to)]
        for payload in map(check_payload, payloads):
            if handler:
                handler.check_payload(payload)
            lines.append(encode({"step": name, "payload": payload}))
            if not handler:
                log_change("the payload of kind", task, payload)
        return Step(name, b"\n".join(lines), job)


def _definition(
    name: str, fields: dict[str, Any], when: When | None, after: Names, inputs: Names, adds: Names
) -> bytes:
    for option in "idempotency_key", "traceparent":
        if fields.pop(option, None):
            raise ValueError(f"step {name}: has no {option}; see id and traceparent of start_flow")
    line = {"step": name} | {k: v for k, v in fields.items() if k not in _KEPT_BY_FLOW}
    links = {"after": step_names(after), "inputs": step_names(inputs), "adds_to": step_names(adds)}
    return encode(line | {k: v for k, v in {**links, "when": when}.items() if v})


def step_names(names: Names) -> list[str]:
    return [names] if isinstance(names, str) else list(names)


def flow_file(steps: Iterable[Step], hooks: Sequence[EnqueueHook]) -> bytes:
    parts: dict[str, Step] = {}
    for step in steps:
        if not isinstance(step, Step):
            raise TypeError(f"expected Step.job(...) or Step.batch(...), got {type(step).__name__}")
        if step.name in parts:
            raise ValueError(f"step {step.name}: two steps have this name")
        parts[step.name] = step
    if not parts:
        raise ValueError("a flow needs a step")
    return b"".join(_with_meta(step, hooks) + b"\n" for step in parts.values())


def _with_meta(step: Step, hooks: Sequence[EnqueueHook]) -> bytes:
    if not (meta := step._job and sent_meta(tagged(step._job, hooks))):
        return step._lines
    definition, newline, payloads = step._lines.partition(b"\n")
    return with_meta(definition, meta) + newline + payloads
