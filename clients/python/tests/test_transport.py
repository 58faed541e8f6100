"""Connections and failover, against a server that answers from a script."""

import json
import os
import socket
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest

import kelpie
from kelpie._transport import Interrupt, NodeFailure, Transport, pause_after
from kelpie._worker.api import LeaseAPI, NoNode
from kelpie._worker.ledger import Ledger
from kelpie._worker.loops import Loops

Reply = tuple[int, str, Any]
STORED: Reply = 201, "application/json", {"id": "1"}
HTML: Reply = 200, "text/html", "welcome"
DROP: Reply = 0, "", None


def problem(status: int, name: str, **more: Any) -> Reply:
    return status, "application/problem+json", {"type": f"/problems/{name}", "detail": name, **more}


REFUSED = problem(401, "unauthorized")


@dataclass
class Server:
    address: str = ""
    replies: list[Reply] = field(default_factory=list)
    calls: list[dict[str, Any]] = field(default_factory=list)

    def app(self, *replies: Reply) -> kelpie.App:
        """Return an app with a node for each reply, which tries them only once."""
        self.replies += replies
        nodes = [f"{self.address}/{n}" for n in range(len(replies))]
        return kelpie.App(nodes, request_timeout=120, retry_for=0)

    def distinct(self, name: str) -> int:
        return len({call[name] for call in self.calls})


@pytest.fixture
def server() -> Iterator[Server]:
    script = Server()

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        wbufsize = -1

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            key, port = self.headers["Idempotency-Key"], self.client_address[1]
            script.calls.append({"path": self.path, "key": key, "port": port, "body": body})
            status, media, value = script.replies.pop(0)
            self.close_connection = not status
            if status:
                text = json.dumps(value).encode()
                self.send_response(status)
                self.send_header("Content-Type", media)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as http:
        script.address = f"http://127.0.0.1:{http.server_port}"
        threading.Thread(target=http.serve_forever, args=(0.01,)).start()
        yield script
        http.shutdown()


def test_an_enqueue_tries_each_node_with_one_key(server: Server) -> None:
    app = server.app(DROP, HTML, problem(429, "too-many-requests"), STORED)
    assert app.enqueue("a").id == "1"
    assert (server.distinct("path"), server.distinct("key")) == (4, 1)
    server.replies.append(STORED)
    app.enqueue("a")
    assert server.calls[-1]["port"] == server.calls[-2]["port"]


@pytest.mark.parametrize(
    ("replies", "error"),
    [
        ([problem(503, "unavailable")] * 2, kelpie.Unavailable),
        ([DROP, problem(503, "unavailable")], kelpie.OutcomeUnknown),
        ([problem(504, "outcome-unknown")], kelpie.OutcomeUnknown),
        ([(308, "text/html", "use https")], kelpie.Unavailable),
        ([REFUSED], kelpie.Unauthorized),
        ([REFUSED, problem(429, "queue-full")], kelpie.QueueFull),
        ([problem(504, "outcome-unknown"), REFUSED], kelpie.OutcomeUnknown),
        ([problem(503, "draining"), problem(409, "job-exists")], kelpie.JobExists),
        ([(413, "text/html", "nginx")], kelpie.TooLarge),
    ],
)
def test_the_error_says_what_is_known(
    server: Server, replies: list[Reply], error: type[Exception]
) -> None:
    with pytest.raises(error):
        server.app(*replies).enqueue("a", id="x")


def test_a_refused_token_is_tried_at_the_other_nodes(server: Server) -> None:
    app = server.app(REFUSED, REFUSED, STORED)
    assert app.enqueue("a").id == "1"
    assert (server.distinct("path"), server.distinct("key")) == (3, 1)
    server.replies.append(STORED)
    app.enqueue("a")
    assert server.calls[-1]["path"] == server.calls[-2]["path"]


def test_a_wrong_token_fails_after_one_round_and_names_the_nodes(server: Server) -> None:
    nodes = [f"{server.address}/node{n}" for n in range(3)]
    app = kelpie.App(nodes, request_timeout=120, retry_for=120)
    server.replies += [REFUSED, DROP, REFUSED]
    with pytest.raises(kelpie.Unauthorized, match="may have been applied") as raised:
        app.enqueue("a")
    first, _, last = (server.address + call["path"].partition("/v1")[0] for call in server.calls)
    assert f"refused by {first}, {last}: " in str(raised.value)
    assert raised.value.detail == "unauthorized"

    server.replies += [REFUSED] * 3
    with pytest.raises(kelpie.Unauthorized) as raised:
        LeaseAPI(Transport(app._settings), 3600).settle([b"{}"])
    assert all(node in str(raised.value) for node in nodes)


def test_a_repeated_batch_asks_again_for_jobs_with_an_id(server: Server) -> None:
    app = server.app(DROP, problem(409, "job-exists"), problem(409, "job-exists"))
    assert app.enqueue_many([app.job_request("a", id="x")])[0].id == "x"


def test_the_pause_follows_retry_after() -> None:
    silent, busy = NodeFailure("", applied=False), NodeFailure("", applied=False, pause=4)
    assert 1 <= pause_after([silent]) <= 1.25
    assert 4 <= pause_after([silent, busy]) <= 5


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_has_its_own_connection(server: Server) -> None:
    app = server.app(STORED)
    server.replies += [STORED] * 2
    app.enqueue("a")
    if not (pid := os.fork()):
        try:
            app.enqueue("a")
        finally:
            os._exit(0)
    os.waitpid(pid, 0)
    app.enqueue("a")
    first, forked, last = (call["port"] for call in server.calls)
    assert first == last != forked


@pytest.mark.parametrize(
    "settings",
    [{"api": "http://a:secret@127.0.0.1"}, {"token": "secret\nmore"}, {"api": "127.0.0.1:9746"}],
)
def test_a_wrong_setting_is_named_without_its_secret(settings: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=f"^{next(iter(settings))}") as raised:
        Transport(kelpie.App(**settings)._settings).nodes  # noqa: B018
    assert "secret" not in str(raised.value)


def test_an_interrupted_poll_still_reads_its_jobs() -> None:
    interrupt = Interrupt()

    def answer_late() -> None:
        with listener.accept()[0] as connection, connection.makefile("rb") as request:
            while request.read(1) != b"}":
                pass
            interrupt.set()
            request.read()
            connection.sendall(b'HTTP/1.1 200 OK\r\nContent-Length: 12\r\n\r\n[{"id":"1"}]')

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=answer_late).start()
        app = kelpie.App(f"http://127.0.0.1:{listener.getsockname()[1]}")
        assert LeaseAPI(Transport(app._settings), 10).poll({}, 120, interrupt).jobs == [{"id": "1"}]


def test_a_poll_after_a_failed_one_does_not_wait(server: Server) -> None:
    app = server.app(problem(503, "unavailable"))
    server.replies += [(200, "application/json", [])] * 2
    api = LeaseAPI(Transport(app._settings), 10)
    with pytest.raises(NoNode):
        api.poll({"wait": "5s"}, 5, Interrupt())
    for _ in range(2):
        api.poll({"wait": "5s"}, 5, Interrupt())
    assert [b"5s" in call["body"] for call in server.calls] == [True, False, True]


def test_an_outcome_that_is_refused_spoils_no_other(server: Server) -> None:
    refused, accepted = (413, "text/html", ""), (200, "application/json", [{"status": "ok"}])
    api, ledger = LeaseAPI(Transport(server.app(refused)._settings), 3600), Ledger(1, 1)
    server.replies += [refused, accepted, accepted]
    ledger.drain()
    job = {"queue": "q", "kind": "k", "max_attempts": 3, "options": {}}
    ledger.add([{"lease": n, "id": n, **job} for n in "ab"], 0)
    loops = Loops(api, ledger, {}, lease=10, heartbeat=1, burst=False, on_done=print)
    loops._settle_queue(ledger.take_ended())
    sent = [(e["lease"], e["outcome"]) for c in server.calls[2:] for e in json.loads(c["body"])]
    assert (sent, ledger.is_empty()) == ([("b", "dead"), ("a", "released")], True)


def test_a_retry_is_not_repeated_after_a_lost_answer(server: Server) -> None:
    with pytest.raises(kelpie.OutcomeUnknown):
        server.app(problem(503, "unavailable"), DROP, STORED).job("q", "1").retry()
    assert len(server.calls) == 2


def test_a_reschedule_is_repeated_after_a_lost_answer(server: Server) -> None:
    moved: Reply = 200, "application/json", {"due_at": "2040-01-01T00:00:00.000Z"}
    assert server.app(DROP, moved).job("q", "1").reschedule(delay=0).year == 2040
    for refusal in problem(409, "wrong-state"), problem(404, "not-found"):
        with pytest.raises(kelpie.OutcomeUnknown):
            server.app(DROP, refusal).job("q", "1").reschedule(delay=0)


def test_an_edit_goes_on_after_a_lost_answer_but_a_copy_does_not(server: Server) -> None:
    moved: Reply = 200, "application/json", {"id": "1", "queue": "b"}
    assert server.app(DROP, moved).job("a", "1").edit(queue="b").queue == "b"
    with pytest.raises(kelpie.OutcomeUnknown):
        server.app(DROP, problem(404, "not-found")).job("a", "1").edit(queue="b")
    with pytest.raises(kelpie.Conflict):
        server.app(DROP, problem(409, "wrong-state", state="dead")).job("a", "1").edit(queue="b")
    with pytest.raises(kelpie.OutcomeUnknown):
        server.app(DROP, moved).job("a", "1").copy()
    assert server.replies == [moved]


def test_a_poll_names_a_kind_without_a_task_once(
    node: str, caplog: pytest.LogCaptureFixture
) -> None:
    app = kelpie.App(node, token="")
    app.enqueue("Old.Name", queue="renamed")
    api = LeaseAPI(app._client.transport, 30)
    with caplog.at_level("INFO", "kelpie"):
        for _ in range(2):
            assert api.poll({"queues": ["renamed"], "kinds": ["new"]}, 0, Interrupt()).waiting
    assert caplog.messages == ["jobs of kind Old.Name wait, and this worker has no task for them"]
