"""Writes values as JSON, including dataclasses, pydantic models, enums, times, UUIDs, decimals and sets."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import json
import uuid

from . import _pydantic


def _simplify(value: object) -> object:
    """The encoder calls this only for values that JSON lacks, so plain payloads do not pay for it."""
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, uuid.UUID | decimal.Decimal):
        return str(value)
    if _pydantic.owns(type(value)):
        return _pydantic.dump(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, set | frozenset):
        # Strict keys and repeated streams compare bytes, and a set's order differs between processes.
        return sorted(value, key=to_json)
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


def _simplify_deeply(value: object) -> object:
    if isinstance(value, str | int | float | None):
        return value
    if isinstance(value, dict):
        return {_simplify_key(key): _simplify_deeply(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_simplify_deeply(item) for item in value]
    return _simplify_deeply(_simplify(value))


def _simplify_key(key: object) -> object:
    is_scalar = isinstance(key, enum.Enum | datetime.date | datetime.time | uuid.UUID | decimal.Decimal)
    return _simplify(key) if is_scalar else key


_ASCII = json.JSONEncoder(separators=(",", ":"), allow_nan=False, default=_simplify)
UNICODE = json.JSONEncoder(separators=(",", ":"), allow_nan=False, default=_simplify, ensure_ascii=False)


def to_json(value: object, encoder: json.JSONEncoder = _ASCII) -> str:
    """Raises ``TypeError`` for a value without a JSON form, and ``ValueError`` for NaN or a cycle."""
    try:
        return encoder.encode(value)
    except TypeError:
        pass
    # The encoder has no hook for the keys of a dict.
    return encoder.encode(_simplify_deeply(value))
