"""A task gets the value that was sent, or the caller is told."""

from __future__ import annotations

import json
import warnings
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any
from uuid import UUID

import pydantic
import pytest
from programs import python

import kelpie
from kelpie._codec import decoder
from kelpie._digits import DIGITS, decode_exactly, parse_records
from kelpie.testing import Recorder

if TYPE_CHECKING:
    from fractions import Fraction

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")


@dataclass
class Charge:
    order: int
    cents: int


@dataclass
class Refund:
    order: int
    cents: int
    reason: str = ""


@dataclass
class Tip(Charge):
    pass


@dataclass
class Counted:
    seen: int = field(init=False, default=0)


@dataclass
class Share:
    part: Fraction


class Paid(pydantic.BaseModel):
    total: Decimal


class Repaid(Paid):
    reason: str


class Login(pydantic.BaseModel):
    token: pydantic.SecretStr


@dataclass(frozen=True)
class Order:
    number: int


@dataclass(frozen=True)
class PartialOrder(Order):
    cents: int | None


class HandMadeOrder(Charge):
    def __init__(self, note: str) -> None:
        super().__init__(17, 500)
        self.note = note


class Invoice(pydantic.BaseModel):
    paid: Paid


class WholeInvoice(pydantic.BaseModel):
    paid: pydantic.SerializeAsAny[Paid]


class OpenLogin(pydantic.BaseModel):
    token: pydantic.SecretStr
    cache: int = pydantic.Field(default=0, exclude=True)

    @pydantic.field_serializer("token")
    def reveal(self, token: pydantic.SecretStr) -> str:
        return token.get_secret_value()


@dataclass
class Cached:
    cents: int
    double: int = field(init=False)
    hits: int = field(init=False, compare=False, default=0)

    def __post_init__(self) -> None:
        self.double = 2 * self.cents


def cached() -> Cached:
    value = Cached(500)
    value.hits = 3
    return value


def task_for(app: kelpie.App, hint: Any, seen: list[Any]) -> kelpie.Task[[Any], None]:
    def take(x: Any) -> None:
        seen.append(x)

    take.__annotations__["x"] = hint
    return app.task(take)


def counted() -> Counted:
    value = Counted()
    value.seen = 1
    return value


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Charge | Refund, Refund(17, 500, "broken")),
        (Refund | Charge, Charge(17, 500)),
        (list[Charge | Refund | None], [Refund(17, 500), None, Charge(1, 2)]),
        (Paid | Repaid, Repaid(total=Decimal("1.10"), reason="broken")),
        (float | int, 1),
        (int | float, 1.0),
        (datetime | date, date(2030, 1, 2)),
        (dict[str, Any], {"a": [1, 1.5, None, "é"]}),
    ],
)
def test_a_value_arrives_without_a_warning(app: kelpie.App, hint: Any, value: Any) -> None:
    seen: list[Any] = []
    with Recorder(app) as recorder:
        task_for(app, hint, seen).enqueue(value)
        recorder.drain()
    assert repr(seen) == repr([value])


def test_an_int_is_a_good_float(app: kelpie.App) -> None:
    assert task_for(app, float, []).payload(5) == {"x": 5}


@pytest.mark.parametrize(
    ("hint", "plain", "value"),
    [
        (UUID | str, str(UUID(int=10)).upper(), UUID(int=10)),
        (Charge | Refund, {"order": 1, "cents": 2, "reason": "a", "new": 3}, Refund(1, 2, "a")),
        (Charge | Refund, {"order": 1, "cents": 2, "new": 3}, Charge(1, 2)),
    ],
)
def test_a_union_reads_other_languages(hint: Any, plain: Any, value: Any) -> None:
    assert decoder(hint)(plain) == value


@pytest.mark.parametrize(
    ("hint", "value", "text"),
    [
        (Any, Decimal("9.90"), "Decimal arrives as str"),
        (Any, b"\xff", "bytes arrives as str"),
        (dict, {"at": [datetime(2030, 1, 2)]}, "datetime arrives as str"),
        (dict, {1: "a"}, "int arrives as str"),
        (list, (1, 2), "tuple arrives as list"),
        (Charge, Tip(1, 2), "Tip arrives as Charge"),
        (Charge | Tip, Tip(1, 2), "Tip arrives as Charge"),
        ("Fraction", 1, "it cannot be checked: name 'Fraction' is not defined"),
        (Share, {"part": 1}, "it cannot be checked: name 'Fraction' is not defined"),
    ],
)
def test_a_change_warns_once(app: kelpie.App, hint: Any, value: Any, text: str) -> None:
    task = task_for(app, hint, [])
    with Recorder(app) as recorder, warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        warnings.simplefilter("ignore", ResourceWarning)  # from the sockets of earlier tests
        task.enqueue(value)
        task.enqueue(value)
    (warning,) = caught
    assert str(warning.message).startswith(f"kelpie: task take: argument x: {text}")
    assert (warning.filename, len(recorder.jobs)) == (__file__, 2)


LOGIN = Login(token=pydantic.SecretStr("s3cret"))
REPAID = Repaid(total=Decimal(5), reason="s3cret")


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Order, PartialOrder(17, None)),
        (Order | PartialOrder, PartialOrder(17, 500)),
        (tuple[Cached, Any], (cached(), date(2030, 1, 2))),
        (OpenLogin, OpenLogin(token=pydantic.SecretStr("s3cret"), cache=1)),
        (Any, OpenLogin(token=pydantic.SecretStr("s3cret"), cache=1)),
        (Any, [PartialOrder(17, 500), REPAID, {1: {2}}]),
        (Any, WholeInvoice(paid=REPAID)),
        (Order, {"number": 17, "unknown": 1}),
    ],
)
def test_a_value_that_loses_nothing_is_stored(app: kelpie.App, hint: Any, value: Any) -> None:
    with Recorder(app) as recorder, warnings.catch_warnings():
        warnings.simplefilter("ignore")  # most of these values change their form
        task_for(app, hint, []).enqueue(value)
        app.enqueue("other", value)
    assert len(recorder.jobs) == 2


@pytest.mark.parametrize(
    ("hint", "value", "text"),
    [
        (Order, PartialOrder(17, 500), r"cents would be lost.*as Order \| PartialOrder"),
        (Order, PartialOrder(17, 0), "the field cents would be lost"),
        (frozenset[Order], frozenset([Order(1), PartialOrder(2, 5)]), "cents would be lost"),
        (tuple[Any, list[Paid]], (Decimal(1), [REPAID]), "the field 1.0.reason would be lost"),
        (Charge, HandMadeOrder("s3cret"), "note would be lost.*make it a field"),
        (Invoice, Invoice(paid=REPAID), "the field paid.reason would be lost"),
        (Counted, counted(), "seen would be lost.*compare=False"),
        (Login, LOGIN, "the field token is a SecretStr.*serializer"),
        (Any, {"login": LOGIN}, "the field login.token is a SecretStr"),
        ("Fraction", LOGIN, "the field token is a SecretStr"),
        (float, 2**53 + 1, "would lose digits"),
        (dict, {1: "a", "1": "b"}, "two keys"),
    ],
)
def test_a_value_that_would_lose_data_is_refused(
    app: kelpie.App, hint: Any, value: Any, text: str
) -> None:
    task = task_for(app, hint, [])
    calls: list[Callable[[], object]] = [
        lambda: task.enqueue(value),
        lambda: task.request(value),  # many jobs, steps, schedules and the outbox begin with it
        lambda: task.payload(value),
        lambda: app.enqueue("take", {"x": value}),
        lambda: kelpie.Step.batch("a", task, [{"x": value}]),
    ]
    with Recorder(app) as recorder:
        for call in calls:
            with pytest.raises(TypeError, match=f"^task take: argument x: .*{text}") as raised:
                call()
            assert "s3cret" not in str(raised.value)
    assert not recorder.jobs


def test_a_task_of_many_jobs_refuses_a_loss(app: kelpie.App) -> None:
    @app.task(many=10)
    async def ship(orders: list[Order]) -> None: ...

    with pytest.raises(TypeError, match="cents would be lost"):
        ship.request(PartialOrder(17, 500))
    with pytest.raises(TypeError, match="cents would be lost"):
        kelpie.Step.batch("a", ship, [PartialOrder(17, 500)])


@pytest.mark.parametrize("value", [LOGIN, [Invoice(paid=REPAID)]])
def test_a_loss_is_refused_without_a_task(node: str, value: Any) -> None:
    app = kelpie.App(api=node)
    job = app.enqueue("other", {"day": date(2030, 1, 2)}, queue="losses", delay=3600)
    job.signal("day", date(2030, 1, 2))  # the warnings about the dates must not hide a later loss
    calls: list[Callable[[], object]] = [
        lambda: app.enqueue("other", value, queue="losses"),
        lambda: kelpie.Step.batch("a", "other", [value]),
        lambda: job.signal("day", value),
        lambda: job.signal("new", value),
        lambda: job.edit(payload=value),
        lambda: job.copy(payload=value),
    ]
    for call in calls:
        with pytest.raises(TypeError, match=r"the field (token|0.paid.reason) "):
            call()
    job.signal("new", "the name is still free")
    assert job.cancel()


def test_a_result_that_loses_data_completes_its_job(app: kelpie.App) -> None:
    @app.task(keep_result=True)
    def login() -> Login:
        kelpie.current_job().save("login", LOGIN)
        return LOGIN

    with Recorder(app) as recorder, warnings.catch_warnings():
        warnings.simplefilter("ignore")
        handle = login.enqueue()
        recorder.drain()
    assert handle.result().token.get_secret_value() == "**********"


def test_a_warning_that_is_an_error_stops_each_call(app: kelpie.App) -> None:
    task = task_for(app, Any, [])
    for _ in range(2):
        with pytest.raises(RuntimeWarning):
            task.request(Decimal(1))


@pytest.mark.parametrize(
    ("hint", "value"),
    [(int, "s3cret"), (int, None), (date, datetime(2030, 1, 2)), (Paid, {}), (Any, object())],
)
def test_a_job_that_would_be_dead_is_refused(app: kelpie.App, hint: Any, value: Any) -> None:
    task = task_for(app, hint, [])
    for call in task.request, task.payload, lambda x: kelpie.Step.batch("a", task, [{"x": x}]):
        with pytest.raises(TypeError, match=r"^task take: argument x") as raised:
            call(value)
        assert "s3cret" not in str(raised.value)


def test_a_payload_for_a_kind_of_the_app_only_warns(app: kelpie.App) -> None:
    task_for(app, int, [])
    with pytest.warns(RuntimeWarning, match="argument x does not fit"):
        assert b'"17"' in app.job_request("take", {"x": "17"}).body
    app.job_request("other", {"x": Decimal(1)})


def test_a_result_that_changes_is_logged_once(
    app: kelpie.App, caplog: pytest.LogCaptureFixture
) -> None:
    @app.task(keep_result=True)
    def total() -> Any:
        return Decimal("9.90")

    with Recorder(app) as recorder:
        handles = [total.enqueue(), total.enqueue()]
        recorder.drain()
    assert [handle.result() for handle in handles] == ["9.90"] * 2
    assert caplog.messages == ["task total: its result: Decimal arrives as str"]


LONG = "1234567890.123456789"


@pytest.mark.parametrize(
    ("hint", "text", "value"),
    [
        (Decimal, LONG, Decimal(LONG)),
        (Decimal | None, "1.10", Decimal("1.10")),
        (tuple[Decimal, float, Any], f"[{LONG},{LONG},1.10]", (Decimal(LONG), float(LONG), 1.1)),
        (Paid, f'{{"total":{LONG}}}', Paid(total=Decimal(LONG))),
        (int, "9007199254740993.0", 9007199254740993),
    ],
)
def test_a_number_keeps_its_digits(hint: Any, text: str, value: Any) -> None:
    (job,) = parse_records(f'[{{"payload":{text}}}]'.encode())
    assert repr(decode_exactly(decoder(hint), job["payload"], job.get(DIGITS))) == repr(value)


PRICES = """
from __future__ import annotations
import dataclasses, decimal, typing, kelpie
if typing.TYPE_CHECKING:
    from fractions import Fraction
app = kelpie.App()

@dataclasses.dataclass
class Share:
    part: Fraction

@app.task(queue="prices")
def split(shares: list[Share]) -> Fraction: ...

@app.task(queue="prices")
def price(total: decimal.Decimal) -> None:
    print(repr(total))
"""


def test_a_worker_reads_annotations_at_its_start_and_keeps_digits(project: Path) -> None:
    (project / "prices.py").write_text(PRICES)
    app = kelpie.App()
    body = f'{{"kind":"price","payload":{{"total":{LONG}}}}}'.encode()
    app._client.transport.nodes[0].send("POST", "/v1/queues/prices/jobs", body, 120)
    output = python("-m", "kelpie", "worker", "prices:app", "--burst")
    assert f"Decimal('{LONG}')" in output
    for what in "argument shares", "its result":
        assert f"task split: {what} cannot be decoded: name 'Fraction' is not defined" in output


def test_keys_may_be_numbers(app: kelpie.App) -> None:
    job = app.job_request("a", group=17, unique=UUID(int=1))
    assert json.loads(job.body)["group"] == "17"
    assert '"group":"17"' in str(kelpie.Outbox("sqlite").insert(job).args[4])
    assert app.job_request("a", id=17).id == "17"


def test_a_schedule_takes_an_interval(app: kelpie.App) -> None:
    with Recorder(app) as recorder:
        app.set_schedule("a", timedelta(days=1), app.job_request("a"))
        for wrong in timedelta(0), timedelta(seconds=1.5):
            with pytest.raises(ValueError, match="whole seconds"):
                app.set_schedule("a", wrong, app.job_request("a"))
    assert recorder.schedules["a"]["cron"] == "@every 86400s"


def test_a_key_has_the_same_partition_in_each_language() -> None:
    names = [kelpie.partition("mail", key) for key in ("", "123456789", 123456789, "é")]
    assert names == ["mail-1of8", "mail-7of8", "mail-7of8", "mail-7of8"]
    assert len({kelpie.partition("mail", n) for n in range(100)}) == 8
