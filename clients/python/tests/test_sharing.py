"""Concurrent enqueues share a request. A gateway before a real node holds and breaks requests."""

import asyncio
import contextlib
import http.client
import json
import os
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import SimpleQueue
from typing import Any

import pytest
from programs import PATIENCE, python

import kelpie

REFUSAL = {"detail": "this route is closed"}


class Gateway:
    def __init__(self, address: str) -> None:
        self.app = kelpie.App(address, request_timeout=PATIENCE, retry_for=0)
        self.address, self.queue = address, uuid.uuid4().hex
        self.requests: list[tuple[str, int]] = []  # path and jobs, without those that were held
        self.held: SimpleQueue[None] = SimpleQueue()
        self.gates = {"alone": threading.Event(), "shared": threading.Event()}
        self.lost_answers = 0
        self.throttled = 0
        self.refuses_many = False

    def enqueue(self, n: int, **options: Any) -> "asyncio.Task[kelpie.JobHandle[Any]]":
        return asyncio.ensure_future(self.app.aenqueue("a", n, queue=self.queue, **options))

    @contextlib.contextmanager
    def busy(self) -> Iterator[None]:
        """Two calls stay under way. A third one holds the sender until its gate opens."""
        with ThreadPoolExecutor(3) as threads:
            try:
                for gate in "alone", "alone", "shared":
                    threads.submit(self.app.enqueue, gate, queue=self.queue, delay=3600)
                    self.held.get(timeout=PATIENCE)
                yield
            finally:
                for event in self.gates.values():
                    event.set()

    def together(self, *options: dict[str, Any], cancel: int | None = None) -> list[Any]:
        """Return the outcomes of calls that have waited at the same time."""

        async def run() -> list[Any]:
            calls = [self.enqueue(n, **one) for n, one in enumerate(options)]
            await asyncio.sleep(0)
            if cancel is not None:
                calls[cancel].cancel()
                await asyncio.wait([calls[cancel]])
            self.gates["shared"].set()
            return list(await asyncio.gather(*calls, return_exceptions=True))

        with self.busy():
            return asyncio.run(run())

    def stored(self) -> dict[str, int]:
        """Return the payloads of the waiting jobs by their ids."""
        path = f"/v1/queues/{self.queue}/jobs"
        jobs = self.app.request("GET", f"{path}?state=waiting")["jobs"]
        return {
            job["id"]: self.app.request("GET", f"{path}/{job['id']}")["payload"] for job in jobs
        }


@pytest.fixture(name="gateway")
def started_gateway(node: str) -> Iterator[Gateway]:
    gateway: Gateway

    class Handler(BaseHTTPRequestHandler):
        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            gate = gateway.gates.get(json.loads(body.splitlines()[0])["kind"]) if body else None
            if gate:
                gateway.held.put(None)
                gate.wait()
            elif body:
                gateway.requests.append((self.path.split("/")[2], len(body.splitlines())))
            status, media, text = 422, "application/problem+json", json.dumps(REFUSAL).encode()
            if body and not gate and gateway.throttled:
                gateway.throttled -= 1
                status, text = 429, b'{"detail":"too many requests"}'
            elif not (gateway.refuses_many and self.path == "/v1/jobs"):
                with contextlib.closing(http.client.HTTPConnection(node[7:])) as upstream:
                    headers = {k: v for k, v in self.headers.items() if k != "Host"}
                    upstream.request(self.command, self.path, body, headers)
                    answer = upstream.getresponse()
                    status, media, text = (
                        answer.status,
                        answer.headers["Content-Type"],
                        answer.read(),
                    )
            if body and not gate and gateway.lost_answers:
                gateway.lost_answers -= 1
                return
            self.send_response(status)
            self.send_header("Content-Type", media)
            self.end_headers()
            self.wfile.write(text)

        do_GET = do_POST = forward

    class Server(ThreadingHTTPServer):
        request_queue_size = 64

    with Server(("127.0.0.1", 0), Handler) as server:
        gateway = Gateway(f"http://127.0.0.1:{server.server_port}")
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield gateway
        server.shutdown()


def until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.001)


def test_a_lone_caller_sends_single_calls(gateway: Gateway) -> None:
    for _ in range(3):
        gateway.app.enqueue("a", queue=gateway.queue)
        asyncio.run(gateway.app.aenqueue("a", queue=gateway.queue))
    assert gateway.requests == [("queues", 1)] * 6


def test_tasks_of_asyncio_share_a_request(gateway: Gateway) -> None:
    handles = gateway.together(*[{}] * 20)
    assert gateway.requests == [("jobs", 20)]
    assert gateway.stored() == {handle.id: n for n, handle in enumerate(handles)}


def test_threads_share_a_request(gateway: Gateway) -> None:
    with ThreadPoolExecutor(5) as threads, gateway.busy():
        calls = [threads.submit(gateway.app.enqueue, "a", n, queue=gateway.queue) for n in range(5)]
        (waiting,) = gateway.app._client._sharing._lines.values()
        until(lambda: len(waiting) == 5)
    assert gateway.requests == [("jobs", 5)]
    assert gateway.stored() == {call.result().id: n for n, call in enumerate(calls)}


def test_each_caller_gets_its_own_outcome(gateway: Gateway) -> None:
    strict = {"group": 17, "order": "strict"}
    first, taken, wrong, next_in_group, holder, duplicate = gateway.together(
        *({"id": "x"}, {"id": "x"}, {"priority": 10, **strict}, strict),
        *({"unique": "u"}, {"unique": "u"}),
    )
    assert (first.id, type(taken), type(wrong)) == ("x", kelpie.JobExists, kelpie.BadInput)
    assert isinstance(next_in_group, kelpie.JobHandle)
    assert (holder.duplicate, duplicate.duplicate, duplicate.id) == (False, True, holder.id)


def test_a_lost_answer_stores_no_job_twice(gateway: Gateway) -> None:
    gateway.lost_answers = 1
    handles = gateway.together({}, {"id": "x"}, {"idempotency_key": " k "})
    assert gateway.requests == [("jobs", 3)] + [("queues", 1)] * 3
    assert gateway.stored() == {handle.id: n for n, handle in enumerate(handles)}


def test_an_unknown_outcome_has_the_key_of_its_job(gateway: Gateway) -> None:
    gateway.lost_answers = 100
    errors = gateway.together({}, {})
    gateway.lost_answers, before = 0, gateway.stored()
    app, queue = gateway.app, gateway.queue
    again = [app.enqueue("a", n, queue=queue, idempotency_key=e.key) for n, e in enumerate(errors)]
    assert before == gateway.stored() == {handle.id: n for n, handle in enumerate(again)}


def test_throttled_calls_stay_together(gateway: Gateway, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kelpie._sharing.pause_after", lambda _: 0)
    gateway.app = kelpie.App(gateway.address, request_timeout=PATIENCE, retry_for=PATIENCE)
    gateway.throttled = 2
    handles = gateway.together(*[{}] * 20)
    assert gateway.requests == [("jobs", 20)] * 3
    assert gateway.stored() == {handle.id: n for n, handle in enumerate(handles)}


def test_throttled_calls_fail_after_retry_for(gateway: Gateway) -> None:
    gateway.app = kelpie.App(gateway.address, request_timeout=PATIENCE, retry_for=0.2)
    gateway.throttled = 1000
    errors = gateway.together(*[{}] * 40)
    assert {type(error) for error in errors} == {kelpie.Unavailable}
    assert gateway.requests.count(("queues", 1)) == 40


def test_calls_that_wait_for_a_thread_give_up_with_those_before_them(gateway: Gateway) -> None:
    gateway.lost_answers = 1000
    errors = gateway.together(*[{}] * 40)
    assert {type(error) for error in errors} == {kelpie.OutcomeUnknown}
    assert gateway.requests.count(("queues", 1)) <= 32


def test_a_cancelled_call_is_not_sent(gateway: Gateway) -> None:
    first, cancelled, last = gateway.together({}, {}, {}, cancel=1)
    assert isinstance(cancelled, asyncio.CancelledError)
    assert gateway.stored() == {first.id: 0, last.id: 2}


def test_other_queues_traces_and_replicas_do_not_wait(gateway: Gateway, node: str) -> None:
    trace = f"00-{'1' * 32}-{'2' * 16}-01"
    with gateway.busy():
        gateway.app.enqueue("a", queue=f"{gateway.queue}-other")
        traced = gateway.app.enqueue("a", queue=gateway.queue, traceparent=trace)
        gateway.app.enqueue("a", queue=gateway.queue, wait_replicas=0)
    assert gateway.requests == [("jobs", 1), ("jobs", 1), ("queues", 1)]
    poll = {"queues": [gateway.queue], "worker": "test"}
    direct = kelpie.App(node, request_timeout=PATIENCE)
    (job,) = direct.request("POST", "/v1/lease", poll)
    direct.request("POST", "/v1/lease/settle", [{"lease": job["lease"], "outcome": "completed"}])
    assert (job["id"], job["traceparent"][:35]) == (traced.id, trace[:35])


def test_after_a_refusal_each_job_goes_alone(gateway: Gateway) -> None:
    gateway.refuses_many = True
    handles = gateway.together({}, {}, {})
    assert gateway.requests[-3:] == [("queues", 1)] * 3
    assert gateway.stored() == {handle.id: n for n, handle in enumerate(handles)}


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_does_not_wait_for_the_sender_of_its_parent(gateway: Gateway) -> None:
    with gateway.busy():
        if not (pid := os.fork()):
            try:
                gateway.app.enqueue("a", 7, queue=gateway.queue)
            finally:
                os._exit(0)
        os.waitpid(pid, 0)
    assert list(gateway.stored().values()) == [7]


AT_EXIT = """
import threading, kelpie
app, stored = kelpie.App(request_timeout=120), threading.Semaphore(0)

def forever():
    while True:
        app.enqueue("a", queue="exit")
        stored.release()

def late():
    threading.main_thread().join()
    print(len({app.enqueue("a", queue="exit").id for _ in range(5)}))

for _ in range(6):
    threading.Thread(target=forever, daemon=True).start()
for _ in range(30):
    stored.acquire()
threading.Thread(target=late).start()
"""


@pytest.mark.usefixtures("project")
def test_a_program_can_enqueue_during_its_exit_and_still_ends() -> None:
    assert python("-c", AT_EXIT) == "5\n"


def test_enqueues_go_alone_after_green_threads_have_replaced_the_locks(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = threading.Lock
    monkeypatch.setattr(threading, "Lock", lambda: real())
    assert len(gateway.together({}, {}, {})) == 3
    assert gateway.requests == [("queues", 1)] * 3
