"""A value arrives equal, or is refused with the name of its field. POSTHOUSE_SEED draws other values."""

import dataclasses
import enum
import json
import math
import os
import random
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Annotated, Any, Literal
from uuid import UUID
from zoneinfo import ZoneInfo

import posthouse
import pydantic
import pytest
from posthouse._calls.calls import _prepare
from posthouse._calls.payload import decode, encode
from posthouse._calls.request_check import RequestCheck
from posthouse._typing.results import loader
from posthouse._typing.scopes import Scopes
from posthouse._typing.shape_builder import ShapeBuilder
from posthouse.envelope import Envelope, Protocol
from pydantic import AliasChoices, AliasPath, BaseModel, Field, PlainSerializer, SecretStr

SEED = int(os.environ.get("POSTHOUSE_SEED", "1"))
REFUSALS = (TypeError, ValueError, posthouse.PosthouseError)
DAY = date(2030, 1, 31)

Size = enum.Enum("Size", ["SMALL", "LARGE"])
Colour = enum.Enum("Colour", ["RED", "GREEN"])
Rights = enum.Flag("Rights", ["READ", "WRITE"])


def record(name="Record", bases=(), **fields):
    return dataclasses.make_dataclass(name, fields.items(), bases=bases)


def model(annotation, value, field=..., **config):
    """An instance of a new model whose one field, `dry_run`, has the value."""
    cls = pydantic.create_model("Model", __config__=config, dry_run=(annotation, field))
    return cls.model_construct(dry_run=value)


def held(annotation, value):
    return record(dry_run=annotation)(value)


def as_request(annotation, value):
    form, data, _ = _prepare(value)
    return RequestCheck("", ShapeBuilder(Scopes(), is_result=False).build(annotation)).load(decode(form, data))


def as_result(annotation, value):
    return loader(annotation)(decode(*encode(value)))


both_ways = pytest.mark.parametrize("send", [as_request, as_result])

Approve = record("Approve", id=int)
Reject = record("Reject", id=int)
Animal = record("Animal", age=int)
Dog = record("Dog", (Animal,), breed=str)
Yes = pydantic.create_model("Yes", id=(int, ...))
No = pydantic.create_model("No", id=(int, ...))
Plant = pydantic.create_model("Plant", age=(int, ...))
Tree = pydantic.create_model("Tree", __base__=Plant, height=(int, ...))

ALIASES = [
    {},
    {"alias": "dryRun"},
    {"validation_alias": "dryRun"},
    {"serialization_alias": "dryRun"},
    {"validation_alias": "dryRunIn", "serialization_alias": "dryRunOut"},
    {"validation_alias": AliasPath("dryRun", "flags", 1)},
    {"validation_alias": AliasChoices(AliasPath("dryRun", 0), "dry")},
]
CONFIGS = [
    {},
    {"extra": "forbid"},
    {"extra": "allow"},
    {"populate_by_name": True},
    {"validate_by_alias": False, "validate_by_name": True},
    {"alias_generator": pydantic.AliasGenerator(serialization_alias=str.upper)},
]


def draw_leaf(rng):
    value = rng.choice(
        [
            rng.random() < 0.5,
            rng.randint(-9, 9) ** rng.randint(1, 40),
            rng.uniform(-1, 1) * 10.0 ** rng.randint(-300, 300),
            "".join(rng.choices('a1":\\\0é🙂', k=rng.randrange(6))),
            Decimal(rng.getrandbits(80)).scaleb(rng.randint(-30, 30)),
            datetime.fromtimestamp(rng.uniform(0, 4e9), rng.choice([None, UTC])),
            date.fromordinal(rng.randint(1, 10**6)),
            UUID(int=rng.getrandbits(128)),
            rng.choice(list(Size)),
        ]
    )
    return type(value), value


def draw_around(rng, annotation, value):
    """Wraps a value in up to four containers."""
    for _ in range(rng.randrange(5)):
        other_type, other = draw_leaf(rng)
        key = rng.choice(["key", "7", 7, DAY, UUID(int=7)])
        kind = rng.randrange(7)
        if kind == 0:
            annotation = list[annotation | None]
            value = [None, value]
        elif kind == 1:
            annotation = dict[type(key), annotation]
            value = {key: value}
        elif kind == 2:
            annotation = tuple[frozenset[other_type], annotation]
            value = (frozenset([other]), value)
        elif kind == 3:
            annotation = record(inner=annotation, other=other_type)
            value = annotation(value, other)
        else:
            value = model(annotation, value, Field(None, **rng.choice(ALIASES)), **rng.choice(CONFIGS))
            annotation = type(value)
    return annotation, value


@both_ways
def test_ordinary_values_arrive_equal(send):
    for seed in range(SEED * 1000, SEED * 1000 + 150):
        rng = random.Random(seed)
        annotation, value = draw_around(rng, *draw_leaf(rng))
        assert send(annotation, value) == value, seed


AWKWARD = [
    (float, math.nan),
    (Any, [math.inf]),
    (Any, Animal(math.nan)),
    (Any, object()),
    (Any, {1: "a", "1": "b"}),
    (Any, {DAY: "a", str(DAY): "b"}),
    (Any, {True: "a", "true": "b"}),
    (str, "\ud83d"),
    (Decimal, Decimal("NaN")),
    (Rights, Rights.READ | Rights.WRITE),
    (SecretStr, SecretStr("private")),
    (Approve | Reject, Reject(1)),
    (list[Approve] | list[Reject], [Reject(1)]),
    (Yes | No, No(id=1)),
    (Size | Colour, Colour.RED),
    (Animal, Dog(1, "private")),
    (Plant, Tree(age=1, height=2)),
]


@both_ways
@pytest.mark.parametrize(("inner_type", "inner"), AWKWARD)
def test_awkward_values_arrive_equal_or_are_refused_by_name(send, inner_type, inner):
    holder = record(culprit=inner_type)
    for seed in range(SEED * 1000, SEED * 1000 + 10):
        annotation, value = draw_around(random.Random(seed), holder, holder(inner))
        try:
            arrived = send(annotation, value)
        except REFUSALS as error:
            assert "culprit" in str(error).lower() and "private" not in str(error), seed
        else:
            assert arrived == value, seed


@dataclasses.dataclass
class Derived:
    scale: dataclasses.InitVar[int] = 1
    dry_run: int = dataclasses.field(init=False)
    made: float = dataclasses.field(init=False, compare=False, default_factory=random.random)

    def __post_init__(self, scale):
        self.dry_run = scale


@pytest.mark.parametrize(
    ("value", "presented"),
    [
        (model(bool, True, Field(False, exclude=True)), None),
        (model(Annotated[float, PlainSerializer(lambda number: round(number))], 1.25), 1),
        (model(Annotated[int, pydantic.AfterValidator(lambda number: number * 2)], 2), 2),
        (model(SecretStr, SecretStr("private")), "**********"),
        (model(bytes, b"abc", ser_json_bytes="base64"), "YWJj"),
        (model(pydantic.Json[Any], "12"), "12"),
        (model(str | date, DAY), "2030-01-31"),
        (held(str | date, DAY), "2030-01-31"),
        (held(date | str, str(DAY)), "2030-01-31"),
        (model(pydantic.SerializeAsAny[Plant], Tree(age=1, height=2)), {"age": 1, "height": 2}),
        (Derived(3), 3),
    ],
)
def test_a_class_may_shape_a_result_but_not_change_a_request(value, presented):
    with pytest.raises(ValueError, match=r"^\[0\]\.dry_run: "):
        _prepare([value])
    assert decode(*encode(value)).get("dry_run") == presented


@both_ways
@pytest.mark.parametrize(
    "value",
    [
        model(bytes, b"\xff"),
        model(bytes, b"abc", ser_json_bytes="base64"),
        model(pydantic.Json[list[int]], [1]),
        held(float, 2**53 + 1),
        held(int, 10**5000),
        held(dict[int, int], {"1": 1, "01": 2}),
    ],
)
def test_refusals_name_the_field(send, value):
    with pytest.raises(REFUSALS, match="dry_run"):
        send(type(value), value)


class Totalled(BaseModel, extra="forbid"):
    count: int = Field(0, serialization_alias="n")
    more: list["Totalled"] = []

    @pydantic.computed_field
    def total(self) -> int:
        return self.count * 2


class Start(BaseModel):
    kind: Literal["start"] = "start"
    force: bool = Field(False, validation_alias="forceStart")


class Stop(BaseModel):
    kind: Literal["stop"] = "stop"
    force: bool = Field(False, validation_alias="forceStop")


Wide = dataclasses.make_dataclass("Wide", [("id", int), ("more", int, 0)])


@both_ways
@pytest.mark.parametrize(
    "value",
    [
        Totalled(count=1, more=[Totalled(count=2)]),
        Derived(),
        model(Start | Stop, Stop(forceStop=True)),
        model(Start | Stop, Stop(forceStop=True), Field(discriminator="kind")),
        model(list[Start] | list[Stop], [Stop(forceStop=True)]),
        model(Annotated[SecretStr, PlainSerializer(lambda secret: secret.get_secret_value())], SecretStr("key")),
        model(bytes, b"\xff", ser_json_bytes="base64", val_json_bytes="base64"),
        model(bool, False, Field(False, exclude=True)),
        model(Plant | Tree, Tree(age=1, height=2)),
        held(Start | Stop, Stop(forceStop=True)),
        held(Wide | Approve, Approve(1)),
        held(Animal | Dog, Dog(1, "collie")),
        held(time | Decimal, Decimal(12)),
    ],
)
def test_unusual_values_arrive_equal(send, value):
    assert send(type(value), value) == value


@pytest.mark.parametrize(
    "value",
    [
        model(bool, True, Field(serialization_alias="dryRun")),
        model(bool, True, Field(validation_alias="dryRun")),
        model(dict[str, Any], {"day": DAY, "pair": (1, 2), "keys": {1: {Size.SMALL}}, "pet": Dog(1, "collie")}),
        model(datetime | int, datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Oslo"))),
    ],
)
def test_a_receiver_without_the_class_gets_what_pydantic_writes(value):
    written = json.loads(value.model_dump_json(by_alias=True))
    assert as_request(Any, value) == as_result(Any, value) == written


def test_senders_without_the_class_are_understood():
    assert as_request(Stop, {"forceStop": True, "force": False}).force
    assert as_request(float, 1152921504606847000) == 2.0**60
    assert as_request(record(pet=Animal), {"pet": {"age": 1, "newer": 2}}).pet == Animal(1)


@pytest.mark.parametrize("aliases", ALIASES)
def test_a_request_that_follows_the_published_schema_is_read(aliases):
    value = model(bool, True, Field(False, **aliases))
    (key,) = ShapeBuilder(Scopes(), is_result=False).build(type(value)).document()["properties"]
    assert as_request(type(value), {key: True}) == value


@pytest.mark.parametrize("value", [model(Any, None), held(int | str, None)])
def test_a_cycle_is_refused(value):
    value.dry_run = [value]
    with pytest.raises(ValueError):
        _prepare(value)


def test_an_envelope_loses_no_metadata():
    with pytest.raises(ValueError, match="counts: two keys"):
        Envelope(Protocol.RAW, "text/plain", b"", {"counts": {1: 1, "1": 2}}).serialize()


def test_streams_progress_and_errors_follow_the_same_rules(serving, skill):
    lossy = model(Any, math.nan)

    async def handler(call: posthouse.Call[Stop]):
        async for part in call.parts():
            yield part
        with pytest.raises(ValueError, match="dry_run"):
            call.report_progress(lossy)
        raise posthouse.HandlerError("no stock", data=lossy)

    agent = serving(handler, stream_input=True)
    parts = agent.stream(skill, iter([Stop(forceStop=True)]), result_type=Stop)
    assert next(parts).force
    with pytest.raises(posthouse.CallError, match=r"no stock .*dry_run"):
        next(parts)
    with pytest.raises(ValueError, match="dry_run"):
        agent.call(skill, iter([Derived(3)]))
