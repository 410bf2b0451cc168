"""Replaces one field of a mock relay's answers with a number at the edge of an integer type."""

import math
import random
from typing import Any

from google.protobuf.descriptor import FieldDescriptor
from harness.session_frames import Message, kind_of

EDGES_32 = (0, 2**31 - 1, 2**31, 2**32 - 1)
EDGES_64 = (*EDGES_32, 2**32, 2**63 - 1, 2**63, 2**64 - 1)
SIGNED_32 = (0, -1, 2**31 - 1, -(2**31))
SIGNED_64 = (*SIGNED_32, 2**31, 2**32, 2**63 - 1, -(2**63))
WRITTEN = (*SIGNED_64, 2**63, 1e308)
BY_TYPE = {
    FieldDescriptor.CPPTYPE_UINT32: EDGES_32,
    FieldDescriptor.CPPTYPE_UINT64: EDGES_64,
    FieldDescriptor.CPPTYPE_INT32: SIGNED_32,
    FieldDescriptor.CPPTYPE_ENUM: SIGNED_32,
    FieldDescriptor.CPPTYPE_INT64: SIGNED_64,
    FieldDescriptor.CPPTYPE_DOUBLE: (-1.0, 1e308, math.inf, math.nan),
    FieldDescriptor.CPPTYPE_BOOL: (False, True),
}


class NumberLiar:
    """Without a field it is honest, and `fields` collects the names and the edges of all that it could lie about."""

    def __init__(self, field: str = "", value: float = 0, seed: int = 0) -> None:
        self.fields: dict[str, tuple[float, ...]] = {}
        self.lies = 0
        self._field = field
        self._value = value
        self._random = random.Random(seed)
        # With other seeds than 1, some true answers let the agent get further before a lie.
        self._share = 1 if seed == 1 else 0.3

    def number(self, field: str, true: Any, edges: tuple[float, ...] = WRITTEN) -> Any:  # noqa: ANN401
        self.fields[field] = edges
        if field != self._field or self._random.random() >= self._share:
            return true
        self.lies += 1
        return self._value

    def json(self, name: str, true: object) -> object:
        """Any part of the value can become a number."""
        if isinstance(true, dict):
            true = {key: self.json(f"{name}.{key}", part) for key, part in true.items()}
        elif isinstance(true, list):
            true = [self.json(f"{name}[]", part) for part in true]
        return self.number(name, true, WRITTEN if type(true) is int else (2**31, 2**63))

    def encoded(self, true: Message) -> bytes:
        message = type(true).FromString(true.SerializeToString())
        self._change(message, message.DESCRIPTOR.name, f":{kind_of(true)}" if hasattr(true, "kind") else "")
        return message.SerializeToString()

    def _change(self, message: Message, path: str, kind: str) -> None:
        """A field that a kind of message uses is a target of its own, so that the other kinds stay true."""
        if self._field and not self._field.startswith(path):
            return
        for field in message.DESCRIPTOR.fields:
            name = f"{path}.{field.name}"
            true = getattr(message, field.name)
            if field.message_type and not field.message_type.GetOptions().map_entry:
                for part in true if field.is_repeated else [true]:
                    self._change(part, name, kind)
            elif edges := BY_TYPE.get(field.cpp_type):
                told = self.number(name + kind if true else name, None, edges)
                if told is not None and field.is_repeated:
                    true.append(told)
                elif told is not None:
                    setattr(message, field.name, told)
