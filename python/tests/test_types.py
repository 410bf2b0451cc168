"""Types without an agent: values survive JSON, errors name their field, and `jsonschema` agrees with the loader."""

from __future__ import annotations

import asyncio
import enum
import functools
import json
from dataclasses import InitVar, dataclass, field, make_dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Annotated, Any, ClassVar, Generic, Literal, NamedTuple, NewType, NotRequired, TypedDict, TypeVar
from unittest import mock
from uuid import UUID

import jsonschema
import pydantic
import typing_extensions
from harness.package import code_of, raised
from posthouse import Call
from posthouse._typing.json_values import to_json
from posthouse._typing.results import loader
from posthouse._typing.scopes import Scopes
from posthouse._typing.shape_builder import ShapeBuilder
from posthouse._typing.signature import Signature, docstring

T = TypeVar("T")
ID = UUID(int=1)
Size = enum.Enum("Size", ["SMALL", "LARGE"])
Rights = enum.Flag("Rights", ["READ", "WRITE"])


@dataclass(frozen=True, slots=True)
class Item:
    """One line of an order."""

    price: Annotated[float, "In euros."]
    size: Size = Size.SMALL
    token: str = field(default="secret", repr=False)
    currency: ClassVar[str] = "EUR"


@dataclass
class Box(Generic[T]):
    items: list[T]


@dataclass
class Crate(Box[Item], Generic[T]):
    label: T


@dataclass
class Sum:
    left: Sum | Product | int
    kind: Literal["sum"] = "sum"


@dataclass
class Product:
    left: Sum | Product | int
    kind: Literal["product"] = "product"


@dataclass
class Square:
    side: int
    scale: InitVar[int] = 1
    area: int = field(init=False)

    def __post_init__(self, scale):
        if self.side < 0:
            raise ValueError("side is negative")
        self.area = (self.side * scale) ** 2


class Visit(TypedDict):
    date: date
    note: NotRequired[str]


class Tagged(typing_extensions.TypedDict, Generic[T], total=False):
    tag: typing_extensions.ReadOnly[typing_extensions.Required[T]]


class Point(NamedTuple):
    x: int
    day: date


class Trip(pydantic.BaseModel, strict=True):
    start: datetime = pydantic.Field(alias="from")
    length: timedelta = timedelta(0)
    stops: list[Trip] | int = 0


def shape_of(annotation):
    return ShapeBuilder(Scopes(), is_result=False).build(annotation)


def validator(annotation):
    schema = shape_of(annotation).document() or {}
    jsonschema.Draft202012Validator.check_schema(schema)
    return jsonschema.Draft202012Validator(schema)


def test_values_survive_json_and_schemas_admit_what_is_loaded():
    narrow = make_dataclass("Same", [("a", int)])
    wide = make_dataclass("Same", [("a", int), ("b", int)])
    other_item = pydantic.create_model("Item", name=(str, ...))
    holder = pydantic.create_model("Holder", item=(other_item, ...))
    now = datetime(2030, 1, 2, 3, 4, 5, 6, UTC)
    samples = [
        (Crate[UUID], Crate([Item(1.5, Size.LARGE)], ID)),
        (Sum, Sum(Product(Sum(1)))),
        (Square, Square(2, 3)),
        (Visit, {"date": now.date()}),
        (Tagged[UUID], {"tag": ID}),
        (Point, Point(1, now.date())),
        (list[datetime | date | None], [now, now.replace(tzinfo=None), now.date(), None]),
        (tuple[time, Decimal, Rights, bool], (now.time(), Decimal("1.10"), Rights.READ | Rights.WRITE, True)),
        (tuple[float | int, ...], (1, 1.0)),
        (dict[UUID, dict[Size, dict[int, frozenset[str]]]], {ID: {Size.SMALL: {-1: frozenset("a")}}}),
        (list[narrow | wide], [narrow(1), wide(1, 2)]),
        (NewType("Key", UUID), ID),
        (typing_extensions.TypeAliasType("Many", list[T], type_params=(T,))[UUID], [ID]),
        (dict[str, Any], {"a": [None]}),
        (Box[Trip], Box([Trip(**{"from": now.replace(tzinfo=None)}, length=timedelta(1))])),
        (tuple[Item, holder], (Item(1.0), holder(item=other_item(name="a")))),
        (Box[pydantic.AnyUrl], Box([pydantic.AnyUrl("https://example.com/")])),
    ]
    # Each of these replaces every value of a sample in turn.
    replacements = [None, True, 1, 2.0, 1.5, [], [1], {}]

    def mutants(value):
        yield from replacements
        keys = value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ()
        for key in keys:
            shorter = value.copy()
            del shorter[key]
            yield shorter
            for mutant in mutants(value[key]):
                changed = value.copy()
                changed[key] = mutant
                yield changed

    for annotation, value in samples:
        sent = json.loads(to_json(value))
        assert repr(loader(annotation)(sent)) == repr(value), f"{annotation} survives JSON"
        fits = validator(annotation).is_valid
        load = shape_of(annotation).load_payload
        # A strict model refuses 2.0 as an integer, which JSON Schema cannot say.
        tried = [sent] if annotation == Box[Trip] else [sent, *mutants(sent)]
        assert [one for one in tried if fits(one) == bool(raised(load, one))] == [], (
            "and its schema admits what it loads"
        )


def test_a_mismatch_names_its_field():
    cat = pydantic.create_model("Cat", kind=(Literal["cat"], ...), age=(int, ...))
    dog = pydantic.create_model("Dog", kind=(Literal["dog"], ...), age=(int, ...))
    samples = [
        (Box[Item], {"items": [{"price": 1}, {"price": "private"}]}, "items[1].price: expected a number, not a string"),
        (Item | None, {}, "price: the field is required"),
        (Item, {"price": 10**400}, "price: the number is out of range"),
        (Item, {"price": 1, "size": True}, "size: expected 1 or 2"),
        (Item, b"{}", "expected an object, not bytes"),
        (Visit, {"date": "private"}, "date: expected a date in ISO 8601"),
        (Tagged[int], {}, "tag: the field is required"),
        (Decimal, "NaN", "expected a decimal number in a string"),
        (dict[str, int], {"a\nb": None}, '["a\\nb"]: expected an integer, not null'),
        (set, [[]], "expected items that a set can hold"),
        (list[Square], [{"side": -1}], "[0]: side is negative"),
        (Trip, {"from": "2030-01-01T00:00:00", "stops": [{}]}, "stops[0].from: Field required"),
        (cat | dog, {"kind": "dog"}, "age: Field required"),
        (list[Annotated[int, pydantic.Field(gt=0)]], [0], "[0]: Input should be greater than 0"),
    ]
    for annotation, value, text in samples:
        assert str(raised(shape_of(annotation).load_payload, value)) == text, text
    for depth, text in ((60, "left: expected"), (5000, "nested too deeply")):
        nested = functools.reduce(lambda inner, _: {"left": inner}, range(depth), "leaf")
        error = raised(shape_of(Sum).load_payload, nested)
        assert text in str(error), f"a recursive union {depth} deep fails without exponential work: {error}"
    unsupported = [complex, Box[bytes], dict[Point, int], "Item", Item(1), [int]]
    assert {code_of(loader, one) for one in unsupported} == {"TypeError"}, "unsupported types"
    unsendable = [object(), Item, {"a": b""}, {(1, 2): 3}, Item(float("nan"))]
    assert [code_of(to_json, one) for one in unsendable] == ["TypeError"] * 4 + ["ValueError"], "values without JSON"


def test_schemas_follow_annotations():
    properties = {
        "price": {"type": "number", "description": "In euros."},
        "size": {"type": "integer", "enum": [1, 2], "default": 1},
        "token": {"type": "string"},
    }
    wanted = {"type": "object", "properties": properties, "required": ["price"]}
    assert shape_of(Item).document() == wanted | {"title": "Item", "description": Item.__doc__}, "a dataclass"
    assert "description" not in shape_of(Square).document(), "a generated docstring is not published"
    assert [shape_of(one).document()["type"] for one in (Sum, Trip)] == ["object"] * 2, "recursive classes have a type"
    assert [shape_of(one).document() for one in (bytes | str, Any)] == [None] * 2, "bytes and Any have no schema"
    assert shape_of(Square).load_payload({"side": 2, "area": 9}).area == 4, "a request sets no computed field"
    assert to_json(set("fedcba")) == to_json(list("abcdef")), "a set has one order"
    assert [loader(one)(str(ID)) for one in (UUID | str, str | UUID)] == [ID, str(ID)], "a union keeps its order"


def titles(signature):
    return [shape and (shape.document() or {}).get("title") for shape in signature.resolve("skill")]


def test_any_kind_of_callable_is_read_as_a_handler():
    def plain(call: Call[Item], extra: Unknown = None) -> Visit:  # noqa: F821
        """Text."""

    class Service:
        """Other text."""

        def __call__(self, call: Call[Item]) -> Visit:
            """Text."""

    wrapped = functools.wraps(plain)(lambda call: None)
    for handler in (plain, wrapped, functools.partial(wrapped, extra=1), Service(), Service().__call__):
        found = [docstring(handler), *titles(Signature(handler))]
        assert found == ["Text.", "Item", "Visit"], f"a {type(handler).__name__} is read"
    for handler in (repr, str, mock.Mock(), mock.AsyncMock(), functools.partial(lambda call: None)):
        found = [docstring(handler), *titles(Signature(handler))]
        assert found == ["", None, None], f"a {type(handler).__name__} says nothing"


def test_annotations_may_name_local_classes():
    def define():
        def handler(call: Call[Outer]) -> Model: ...

        signature = Signature(handler)

        class Model(pydantic.BaseModel):
            inner: Inner

        @dataclass
        class Outer:
            inner: Inner

        @dataclass
        class Inner:
            number: int

        return signature

    assert titles(define()) == ["Outer", "Model"], "classes that follow the handler in a function that has returned"
    signatures = []
    for cls in (Item, Visit):

        def handler(call: Call[cls]): ...

        signatures.append(Signature(handler))
    assert [titles(one)[0] for one in signatures] == ["Item", "Visit"], "handlers that a loop defines"

    async def gather():
        class Inner(TypedDict):
            id: UUID

        class Outer(TypedDict):
            inner: Inner

        async def load():
            return loader(Outer)({"inner": {"id": str(ID)}})

        return await asyncio.gather(load())

    assert asyncio.run(gather()) == [{"inner": {"id": ID}}], "a result_type that is local to another task"
