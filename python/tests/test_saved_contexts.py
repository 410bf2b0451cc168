"""After a resume, a run's context cannot be told from that of a run which never paused, or the call fails."""

import collections
import dataclasses
import datetime
import decimal
import enum
import functools
import json
import pathlib
import random
import re
import sqlite3
import sys
import threading
import types
import typing
import uuid
import zoneinfo

import dateutil.tz
import pydantic
import pytest
from posthouse.integrations._toolkit.saved_context import SavedContext
from posthouse.integrations._toolkit.served_run import RunLost, RunRecord

NOON = datetime.datetime(2027, 1, 8, 12, tzinfo=zoneinfo.ZoneInfo("Europe/Berlin"))
T = typing.TypeVar("T")


class Colour(enum.Enum):
    RED = 1


@dataclasses.dataclass
class Item:
    a: object = None
    b: object = dataclasses.field(default=None, compare=False)


@dataclasses.dataclass(slots=True)
class Slotted:
    a: object = None
    b: object = None


@dataclasses.dataclass(frozen=True)
class Key:
    number: int


class Model(pydantic.BaseModel, extra="allow"):
    a: typing.Any = None
    b: typing.Any = 0
    _c: typing.Any = None


class Pair(typing.NamedTuple):
    a: object
    b: object


class Plain:
    def __init__(self, a=None, b=None):
        self.a = a
        self.b = b


class Notes(dict):
    writes = 0

    def __setitem__(self, key, value):
        self.writes = self.writes + 1 if isinstance(self.writes, int) else 0
        super().__setitem__(key, value)


class Rows(list):
    pass


class Sku(str):
    pass


@dataclasses.dataclass
class Box(typing.Generic[T]):
    content: T


@dataclasses.dataclass
class Shop:
    @functools.cached_property
    def cart(self):
        return Plain([])

    @functools.cached_property
    def client(self):
        return Plain(threading.Lock())


@dataclasses.dataclass
class Command:
    def __post_init__(self):
        pytest.fail("stored data has run a constructor")


class Settings(pydantic.BaseModel):
    plugin: pydantic.ImportString


class Offset(datetime.tzinfo):
    def utcoffset(self, _):
        return datetime.timedelta(0)


# Many of these are equal, but not the same.
SCALARS = [
    *(None, True, 1, 1.0, 0.0, -0.0, float("nan"), 10**30, "a", "", b"\xff", Colour.RED, (1,), (True,), ()),
    *(decimal.Decimal("1.0"), decimal.Decimal("1.00"), uuid.UUID(int=7), pathlib.PurePosixPath("/a"), frozenset({1})),
    *(NOON, NOON.replace(fold=1), NOON.astimezone(datetime.UTC), NOON.replace(tzinfo=None), NOON.date(), NOON.timetz()),
    NOON.astimezone(datetime.timezone(datetime.timedelta(hours=1), "CET")),
    pydantic.TypeAdapter(datetime.datetime).validate_python("2027-01-08T12:00+01:00"),
    *(NOON.astimezone(dateutil.tz.tzutc()), NOON.astimezone(dateutil.tz.tzoffset("CET", 3600))),
    *(datetime.timedelta(-1, 1, 1), re.compile("a"), pydantic.HttpUrl("http://localhost/a")),
]
UNSAVED = [threading.Lock(), pydantic.SecretStr("7"), re.compile("a", re.I), NOON.replace(tzinfo=Offset()), len]
KEYS = ["a", "b", "c", 1, True, (1, "a"), Key(1), Colour.RED]
SHAPES = [
    lambda a, b: {"a": a, "b": b},
    lambda a, b: [a, b],
    lambda a, b: (a, b),
    lambda a, b: collections.OrderedDict(a=a, b=b),
    lambda a, b: collections.defaultdict(list, a=a, b=b),
    lambda a, b: collections.deque([a, b], 3),
    lambda a, b: collections.UserDict(a=a, b=b),
    lambda a, b: types.SimpleNamespace(a=a, b=b),
    lambda a, b: Notes(a=a, b=b),
    lambda a, b: Rows([a, b]),
    lambda a, _: Model(a=a),
    lambda *_: {1, "a"},
    lambda *_: bytearray(b"a"),
    Item,
    Slotted,
    Pair,
]


class Attempt:
    """One attempt of a call, which starts from the JSON that the last one has stored."""

    def __init__(self, build, stored="[]"):
        record = RunRecord("test", "1", context=json.loads(stored))
        self.run = types.SimpleNamespace(
            call=types.SimpleNamespace(input=None), can_save=True, record=record, before_asking=[]
        )
        self.saved = SavedContext(self.run, lambda _: {"context": build()}, lambda options: options["context"])
        self.context = self.saved.arguments["context"]

    def store(self, asks=True):
        self.saved.capture()
        for check in self.run.before_asking if asks else ():
            check()
        return json.dumps(self.run.record.context, allow_nan=False)


def resumed(build, change, asks=True):
    first = Attempt(build)
    change(first.context)
    return Attempt(build, first.store(asks)).context


def observe(value, seen):
    """What a program can find out about a value, by the protocol of `copy`. `seen` collects the changeable objects."""
    if isinstance(value, tuple):
        return type(value), [observe(one, seen) for one in value]
    if any(value is one for one in UNSAVED):
        return id(value)
    if isinstance(value, (type, Key, *map(type, SCALARS))):
        return type(value), repr(value)
    if id(value) in seen:
        return "the object", list(seen).index(id(value))
    seen[id(value)] = value
    if isinstance(value, set | bytearray):
        return type(value), sorted(map(repr, value)) if isinstance(value, set) else bytes(value)
    if isinstance(value, Model):
        state = [*vars(value).items(), *value.model_extra.items(), value._c, *sorted(value.model_fields_set)]
    elif isinstance(value, Slotted):
        state = [value.a, value.b]
    else:
        content = value if isinstance(value, list | collections.deque) else ()
        content = value.items() if isinstance(value, dict) else content
        settings = [getattr(value, name, None) for name in ("maxlen", "default_factory")]
        state = [tuple(content), *getattr(value, "__dict__", {}).items(), *settings]
    return type(value), observe(tuple(state), seen)


def draw_value(rng, depth, known, shapes=SHAPES):
    """A new value, or one of `known`."""
    if known and rng.random() < 0.25:
        return rng.choice(known)
    if depth == 0 or rng.random() < 0.3:
        return rng.choice(UNSAVED if rng.random() < 0.015 else SCALARS)
    value = rng.choice(shapes)(*(draw_value(rng, depth - 1, known, shapes) for _ in range(2)))
    known.append(value)
    return value


def draw_context(seed):
    rng = random.Random(seed)
    known = []
    return rng.choice([Item, Plain, *SHAPES[:2]])(*(draw_value(rng, 3, known, [*SHAPES, Plain]) for _ in range(2)))


def mutate(context, seed):
    rng = random.Random(seed)
    for _ in range(rng.randint(1, 4)):
        seen = {}
        observe(context, seen)
        known = list(seen.values())
        target = rng.choice(known)
        value = draw_value(rng, 2, known)
        rng.choice(mutations(target, rng.choice(KEYS), rng.choice("ab"), value))()


def mutations(target, key, name, value):
    found = []
    if isinstance(target, dict):
        found += [lambda: target.__setitem__(key, value), lambda: target.pop(key, None)]
        found += [lambda: key in target and target.__setitem__(key, target.pop(key))]
    if isinstance(target, list | collections.deque):
        found += [lambda: target.append(value), target.reverse, lambda: target and target.pop()]
    if isinstance(target, set):
        found += [lambda: target.add(key), lambda: target.discard(key)]
    if isinstance(target, bytearray):
        found += [lambda: target.append(7)]
    if isinstance(target, Model):
        found += [lambda: setattr(target, "_c", value), lambda: setattr(target, "extra", value)]
    if isinstance(target, Item | Plain | types.SimpleNamespace):
        found += [lambda: vars(target).pop(name, None)]
    if hasattr(target, "__dict__") or isinstance(target, Slotted):
        found += [lambda: setattr(target, name, value)]
    return found


def is_restored(seed):
    """Compares a run with three pauses, each a question or a crash, with one that has none."""
    alone = draw_context(seed)
    attempt = Attempt(lambda: draw_context(seed))
    for pause in range(3):
        for context in (alone, attempt.context):
            mutate(context, f"{seed} {pause}")
        asks = (seed >> pause) % 2
        stored = None
        try:
            stored = attempt.store(asks)
            attempt = Attempt(lambda: draw_context(seed), stored)
        except RunLost:
            assert not (asks and stored), f"seed {seed} has asked a question in vain"
            return False
        assert observe(attempt.context, {}) == observe(alone, {}), f"seed {seed} differs after pause {pause}"
    return True


def test_a_drawn_context_is_restored_exactly_or_the_run_is_lost():
    restored = sum(map(is_restored, range(400)))
    assert 320 < restored < 400


@pytest.mark.parametrize("value", SCALARS, ids=repr)
def test_an_ordinary_value_is_restored(value):
    assert observe(resumed(dict, lambda one: one.update(a=value))["a"], {}) == observe(value, {})


@pytest.mark.parametrize("value", [*UNSAVED, Plain(), collections.defaultdict(Plain)], ids=lambda one: type(one))
def test_a_value_that_cannot_be_restored_loses_the_run(value):
    with pytest.raises(RunLost, match=r"it has changed context\.a"):
        resumed(dict, lambda one: one.update(a=value))


def test_only_a_handle_in_a_private_attribute_is_left_to_be_opened_again():
    assert not hasattr(resumed(Plain, lambda one: setattr(one, "_client", Plain(threading.Lock()))), "_client")
    with pytest.raises(RunLost):
        resumed(Plain, lambda one: setattr(one, "_pin", pydantic.SecretStr("7")))


@pytest.mark.parametrize("holder", [dict.fromkeys, frozenset])
def test_a_change_of_an_object_that_is_a_key_loses_the_run(holder):
    attempt = Attempt(lambda: Item(holder([Plain()])))
    next(iter(attempt.context.a)).a = 1
    with pytest.raises(RunLost):
        attempt.store()


def test_a_chosen_item_stays_the_same_if_the_next_list_has_another_order():
    first = Attempt(lambda: Item([Plain(1), Plain(2)]))
    first.context.b = first.context.a[0]
    stored = first.store()
    context = Attempt(lambda: Item([Plain(2), Plain(1)]), stored).context
    assert context.b.a == 1 and context.b is context.a[0]


@pytest.mark.parametrize("asks", [True, False])
@pytest.mark.parametrize("hold", [lambda rows: rows, list], ids=["a shared list", "an own list"])
def test_a_shared_item_never_becomes_a_copy_or_another_item(asks, hold):
    rows = [{"id": 1}, {"id": 2}]
    first = Attempt(lambda: Item(hold(rows)))
    first.context.b = rows[0]
    stored = first.store(asks)
    assert Attempt(lambda: Item(hold(rows)), stored).context.b is rows[0]
    rows.reverse()
    with pytest.raises(RunLost, match="shared item"):
        Attempt(lambda: Item(hold(rows)), stored)


@pytest.mark.parametrize("asks", [True, False])
def test_a_shared_object_is_not_set_back(asks):
    bank = {"rows": [{"id": 1}]}
    first = Attempt(lambda: Item(bank))
    bank["rows"].append({"id": 2})
    first.context.a, first.context.b = None, bank
    stored = first.store(asks)
    bank["rows"].clear()
    assert Attempt(lambda: Item(bank), stored).context.b is bank and bank == {"rows": []}


def test_a_context_that_a_shared_table_lists_is_still_the_runs_own():
    runs = []

    def build():
        runs.append(Item(runs))
        return runs[-1]

    first = Attempt(build)
    first.context.b = [1]
    stored = first.store()
    runs.clear()
    assert Attempt(build, stored).context.b == [1]


def test_equal_values_have_different_records():
    attempt = Attempt(dict)
    records = []
    for value in SCALARS:
        attempt.context["a"] = value
        assert (record := json.loads(attempt.store())) not in records
        records.append(record)


def test_the_record_does_not_grow_with_the_attempts():
    sizes = set()
    stored = "[]"
    for _ in range(5):
        attempt = Attempt(lambda: Item([{}]), stored)
        attempt.context.a[0] = attempt.context.b = {}
        stored = attempt.store()
        sizes.add(len(stored))
    assert len(sizes) == 1


def test_a_field_that_a_release_has_added_gets_its_default_or_loses_the_run(monkeypatch):
    first = Attempt(dict)
    first.context.update(item=Item(1), model=Model(a=1))
    stored = first.store()
    added = ("added", list, dataclasses.field(default_factory=list))
    monkeypatch.setitem(globals(), "Item", dataclasses.make_dataclass("Item", [added], bases=(Item,)))
    monkeypatch.setitem(globals(), "Model", pydantic.create_model("Model", __base__=Model, added=(int, 7)))
    context = Attempt(dict, stored).context
    assert (context["item"].added, context["model"].added) == ([], 7)
    monkeypatch.setitem(globals(), "Model", pydantic.create_model("Model", __base__=Model, needed=(int, ...)))
    with pytest.raises(RunLost, match="needed has no saved value"):
        Attempt(dict, stored)


@pytest.mark.parametrize(
    "value",
    [
        {"module": "this", "type": "s"},
        {"module": "json", "type": "loads", "json": '["1"]'},
        {"module": "threading", "type": "Thread", "attributes": []},
        {"module": "pydantic.types", "type": "ImportString", "json": '"this"'},
        {"module": __name__, "type": "Command", "json": "{}"},
        {"module": __name__, "type": "Settings", "json": '{"plugin": "this"}'},
        {"alias": {"module": "os", "type": "PathLike", "parameters": [None]}},
        {"type": "print", "arguments": []},
        {"factory": "print"},
    ],
)
def test_stored_data_names_only_classes_of_data(value):
    with pytest.raises(RunLost):
        Attempt(dict, json.dumps([{"path": {"type": "tuple", "items": []}, "key": "a", "value": value}]))
    assert "this" not in sys.modules


def test_a_reference_in_an_unknown_format_is_not_taken_for_a_deletion():
    path = {"type": "tuple", "items": []}
    with pytest.raises(RunLost):
        Attempt(dict, json.dumps([{"path": path, "key": "a", "reference": path}]))


DATA_WITHOUT_A_FORM = [
    NOON.replace(tzinfo=dateutil.tz.tzstr("EST5EDT")),
    sqlite3.Row(sqlite3.connect(":memory:").execute("select 1"), (1,)),
    ValueError("declined"),
    range(3),
    Sku("tea"),
]


@pytest.mark.parametrize("hold", [lambda one: one, lambda one: {"a": one}, Item], ids=["alone", "dict", "dataclass"])
@pytest.mark.parametrize("value", DATA_WITHOUT_A_FORM, ids=type)
def test_private_data_is_not_taken_for_a_handle(value, hold):
    with pytest.raises(RunLost, match=r"context\._last"):
        resumed(Plain, lambda one: setattr(one, "_last", hold(value)))


def test_a_private_container_with_a_handle_loses_the_run():
    with pytest.raises(RunLost, match=r"context\._last"):
        resumed(Plain, lambda one: setattr(one, "_last", [5, threading.Lock()]))


@pytest.mark.parametrize("data", [["tea"], 5])
def test_private_data_beside_a_handle_loses_the_run(data):
    with pytest.raises(RunLost, match=r"context\._cart"):
        resumed(Plain, lambda one: setattr(one, "_cart", Plain(data, threading.Lock())))


def test_a_models_private_handle_is_left_to_be_opened_again():
    assert resumed(Model, lambda one: setattr(one, "_c", threading.Lock()))._c is None


@pytest.mark.parametrize("find", [lambda one: one["old"], lambda one: one.setdefault("new", Shop())])
def test_a_cached_property_is_reset_only_if_it_has_a_handle(find):
    context = resumed(lambda: {"old": Shop()}, lambda one: find(one).client)
    assert vars(find(context)) == {}
    with pytest.raises(RunLost):
        resumed(lambda: {"old": Shop()}, lambda one: find(one).cart.a.append("tea"))


@pytest.mark.parametrize("kind", [Box[int], Box[Box[Item]], Box[dict[str, typing.Any]], Box[int | None]], ids=str)
def test_an_object_of_a_generic_class_is_restored(kind):
    assert vars(resumed(dict, lambda one: one.update(a=kind(1)))["a"]) == {"content": 1, "__orig_class__": kind}


@pytest.mark.parametrize("asks", [True, False])
def test_a_value_of_a_shared_cache_outlasts_the_cache(asks):
    cache = {"k": {"rows": [{"id": 1}]}}
    first = Attempt(lambda: {"cache": cache})
    first.context.update(a=cache["k"], b=cache["k"])
    stored = first.store(asks)
    assert Attempt(lambda: {"cache": cache}, stored).context["a"] is cache["k"]
    cache.clear()
    for _ in range(2):
        attempt = Attempt(lambda: {"cache": cache}, stored)
        assert attempt.context["a"] == {"rows": [{"id": 1}]} and attempt.context["a"] is attempt.context["b"]
        stored = attempt.store(asks)
    assert not cache


def test_a_large_shared_object_is_not_copied():
    shop = {"rows": list(range(20_000))}
    first = Attempt(lambda: Item(shop))
    first.context.b = shop["rows"]
    stored = first.store()
    assert len(stored) < 500 and Attempt(lambda: Item(shop), stored).context.b is shop["rows"]
    shop.clear()
    with pytest.raises(RunLost, match="is missing"):
        Attempt(lambda: Item(shop), stored)


@pytest.mark.parametrize("asks", [True, False])
@pytest.mark.parametrize("hold", [lambda rows: rows, list], ids=["a shared list", "an own list"])
@pytest.mark.parametrize(("key", "names"), [("name", ["tea", "milk"]), ("id", [1, 2])])
def test_a_chosen_shared_item_is_found_after_its_stock_has_changed(asks, hold, key, names):
    rows = [{key: name, "stock": 5} for name in names]
    first = Attempt(lambda: Item(hold(rows)))
    first.context.b = rows[0]
    stored = first.store(asks)
    rows[0]["stock"] -= 1
    assert Attempt(lambda: Item(hold(rows)), stored).context.b is rows[0]


@pytest.mark.parametrize("asks", [True, False])
@pytest.mark.parametrize("choose", [lambda row: row, lambda row: row["notes"]], ids=["the item", "a part of it"])
def test_a_shared_item_is_not_taken_for_another_with_the_same_texts(asks, choose):
    rows = [{"currency": "EUR", "number": number, "notes": []} for number in (1, 2)]
    first = Attempt(lambda: Item(rows))
    first.context.b = choose(rows[0])
    stored = first.store(asks)
    del rows[0]
    with pytest.raises(RunLost, match="shared item"):
        Attempt(lambda: Item(rows), stored)


def test_a_shared_item_is_not_taken_for_its_replacement():
    rows = [{"currency": "EUR", "number": 1}]
    first = Attempt(lambda: Item(rows))
    first.context.b = rows[0]
    stored = first.store()
    rows.append({"currency": "EUR", "number": 2})
    assert Attempt(lambda: Item(rows), stored).context.b is rows[0]
    rows.reverse()
    with pytest.raises(RunLost, match="shared item"):
        Attempt(lambda: Item(rows), stored)


def test_an_unchanged_list_of_shared_items_that_change_outlasts_a_crash():
    rows = [{"state": "new"}, {"state": "new"}]
    first = Attempt(lambda: Item(list(rows)))
    rows[0]["state"] = "paid"
    stored = first.store(asks=False)
    rows[0]["state"] = "sent"
    assert list(map(id, Attempt(lambda: Item(list(rows)), stored).context.a)) == list(map(id, rows))


@pytest.mark.parametrize("asks", [True, False])
def test_a_chosen_shared_item_with_a_connection_is_found_on_another_worker(asks):
    here, there = ([Plain(number, sqlite3.connect(":memory:")) for number in (1, 2)] for _ in range(2))
    first = Attempt(lambda: Item(here))
    first.context.b = here[1]
    assert Attempt(lambda: Item(there), first.store(asks)).context.b is there[1]
