"""The stored form of a value in a run's context: JSON that names each type which JSON lacks."""

from __future__ import annotations

import collections
import functools
import sys
from typing import Any

import pydantic

from ..._calls.payload import Value

_COLLECTIONS = {one.__name__: one for one in (list, tuple, set, frozenset, collections.deque)}


def dump(value: Value) -> Value:
    """Raises an exception unless ``load`` returns an equal value of the same type."""
    kind: type = type(value)
    if value is None or kind in (bool, int, str):
        return value
    if kind is dict:
        return {"type": "dict", "items": [[dump(key), dump(one)] for key, one in value.items()]}
    if kind is collections.deque and value.maxlen is not None:
        return {"type": "deque", "items": [dump(one) for one in value], "maxlen": value.maxlen}
    if kind in _COLLECTIONS.values():
        return {"type": kind.__name__, "items": [dump(one) for one in value]}
    text = _adapter(kind).dump_json(value, by_alias=True, round_trip=True, warnings="error").decode()
    stored = {"type": kind.__qualname__, "module": kind.__module__, "json": text}
    # NaN is not equal to itself.
    if kind is not float and load(stored) != value:
        raise ValueError("the value changes in JSON")
    return stored


def load(stored: Value) -> Value:
    if not isinstance(stored, dict):
        return stored
    if "json" in stored:
        # A stored name imports nothing, and never names a function, which pydantic would call.
        kind = functools.reduce(getattr, stored["type"].split("."), sys.modules[stored["module"]])
        if not isinstance(kind, type) or kind is pydantic.ImportString:
            raise TypeError(f"{stored['type']} is not a class of data")
        return _adapter(kind).validate_json(stored["json"])
    if stored["type"] == "dict":
        return {load(key): load(one) for key, one in stored["items"]}
    if "maxlen" in stored:
        return collections.deque(map(load, stored["items"]), stored["maxlen"])
    return _COLLECTIONS[stored["type"]](map(load, stored["items"]))


@functools.lru_cache(256)
def _adapter(kind: type) -> pydantic.TypeAdapter[Any]:
    is_primitive = kind in (bytes, float)
    config = pydantic.ConfigDict(ser_json_bytes="base64", val_json_bytes="base64", ser_json_inf_nan="constants")
    return pydantic.TypeAdapter(kind, config=config if is_primitive else None)
