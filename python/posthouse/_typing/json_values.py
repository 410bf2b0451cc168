"""Writes values as JSON, including dataclasses, pydantic models, enums, times, UUIDs, decimals and sets."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import json
import math
import re
import uuid
from collections.abc import Callable

from ..file import File
from . import pydantic_adapter
from .shapes import Mismatch

# The encoder writes the keys 1 and "1" alike. Only JSON with such a key can have one twice.
_CONVERTED_KEY = re.compile(r'":(?:(?<=[0-9]":)|(?<="true":)|(?<="false":)|(?<="null":))')


class _NoJson(Mismatch):
    """The value's type has no JSON form."""


def simplify(value: object) -> object:
    """The encoder calls this only for values that JSON lacks, so plain payloads do not pay for it."""
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, uuid.UUID | decimal.Decimal):
        return str(value)
    if isinstance(value, File):
        return value.to_json()
    if pydantic_adapter.owns(type(value)):
        return pydantic_adapter.dump(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, set | frozenset):
        # Strict keys and repeated streams compare bytes, and a set's order differs between processes.
        try:
            return sorted(value, key=to_json)
        except (TypeError, ValueError):
            # The outer encoder meets the same fault, and knows the whole path.
            return list(value)
    raise _NoJson(f"Object of type {type(value).__name__} is not JSON serializable")


def simplify_deeply(value: object, default: Callable[[object], object]) -> object:
    """Converts keys too, for which the encoder has no hook. Raises ``Mismatch`` with the path."""
    if isinstance(value, str | None):
        return value
    if isinstance(value, int | float):
        _check_number(value)
        return value
    if isinstance(value, dict):
        entries = {_key_text(key): item for key, item in value.items()}
        if len(entries) < len(value):
            raise Mismatch("two keys are the same in JSON")
        return {key: _simplify_at(key, item, default) for key, item in entries.items()}
    if isinstance(value, list | tuple):
        return [_simplify_at(index, item, default) for index, item in enumerate(value)]
    return simplify_deeply(default(value), default)


def _simplify_at(step: str | int, value: object, default: Callable[[object], object]) -> object:
    try:
        return simplify_deeply(value, default)
    except Mismatch as mismatch:
        mismatch.steps = (step, *mismatch.steps)
        raise


def _check_number(number: int | float) -> None:
    if isinstance(number, float):
        if not math.isfinite(number):
            raise Mismatch("JSON has no NaN or infinity")
        return
    try:
        str(number)
    except ValueError:
        raise Mismatch("the integer has more digits than Python converts to text") from None


def _key_text(key: object) -> str:
    if isinstance(key, enum.Enum | datetime.date | datetime.time | uuid.UUID | decimal.Decimal):
        key = simplify(key)
    if isinstance(key, str):
        return key
    if isinstance(key, int | float | None):
        return _ASCII.encode(simplify_deeply(key, simplify))
    raise _NoJson(f"a key cannot have the type {type(key).__name__}")


def _refuse_repeats(pairs: list[tuple[str, object]]) -> None:
    if len(dict(pairs)) < len(pairs):
        raise ValueError("two keys are the same in JSON")


def make_encoder(default: Callable[[object], object], *, ensure_ascii: bool = True) -> json.JSONEncoder:
    return json.JSONEncoder(separators=(",", ":"), allow_nan=False, default=default, ensure_ascii=ensure_ascii)


_ASCII = make_encoder(simplify)
UNICODE = make_encoder(simplify, ensure_ascii=False)
_KEY_CHECK = json.JSONDecoder(object_pairs_hook=_refuse_repeats)


def to_json(value: object, encoder: json.JSONEncoder = _ASCII) -> str:
    """Raises ``TypeError`` for a type without a JSON form, and else ``ValueError``. Both name the field."""
    fault = None
    try:
        text = encoder.encode(value)
        if _CONVERTED_KEY.search(text):
            _KEY_CHECK.raw_decode(text)
        return text
    except TypeError:
        # A key must be converted first.
        pass
    except (ValueError, Mismatch) as error:
        fault = str(error)
    try:
        simple = simplify_deeply(value, encoder.default)
    except _NoJson as mismatch:
        raise TypeError(str(mismatch)) from None
    except Mismatch as mismatch:
        raise ValueError(str(mismatch)) from mismatch.__cause__
    except RecursionError:
        raise ValueError("the value contains itself, or is nested too deeply") from None
    if fault:
        # The first pass has used up the iterator that had the fault.
        raise ValueError(fault)
    return encoder.encode(simple)
