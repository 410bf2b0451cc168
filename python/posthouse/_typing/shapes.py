"""A shape is a type as JSON carries it. It writes the type's JSON Schema, and loads a payload as that type."""

from __future__ import annotations

import abc
import contextlib
import decimal
import json
import math
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from ..file import File, file_schema

Value = Any
Schema = dict[str, Any]
# The result of each union for each container in one payload, by their ids.
# Without it, a recursive union would take time that is exponential in the payload's depth.
Memo = dict[tuple[int, int], Value]

# The characters of a key that an error shows.
_SHOWN_KEY_LENGTH = 64
# A file fits an object's type by its JSON form. With this distance, a union prefers a member that keeps the file.
_FILE_AS_OBJECT = 2
_KINDS = {
    type(None): "null",
    bool: "a boolean",
    int: "an integer",
    float: "a number",
    str: "a string",
    bytes: "bytes",
    list: "an array",
    dict: "an object",
    File: "a file",
}


class Mismatch(Exception):
    """A value does not fit its type. ``steps`` are the keys and indexes that lead to the value."""

    def __init__(self, problem: str, steps: tuple[str | int, ...] = ()) -> None:
        super().__init__(problem)
        self.problem = problem
        self.steps = steps

    @property
    def path(self) -> str:
        """Such as ``items[2].price``. It is empty for the whole payload."""
        return "".join(map(_show_step, self.steps)).removeprefix(".")

    def __str__(self) -> str:
        return f"{self.path}: {self.problem}" if self.steps else self.problem


def _show_step(step: str | int) -> str:
    if isinstance(step, int):
        return f"[{step}]"
    key = step[:_SHOWN_KEY_LENGTH]
    return f".{key}" if key.isidentifier() else f"[{json.dumps(key)}]"


class NoSchema(Exception):
    """The type admits bytes, which no JSON Schema describes."""


class Definitions:
    """The ``$defs`` of one schema."""

    def __init__(self) -> None:
        self._schemas: dict[str, Schema] = {}
        self._names: dict[Named, str] = {}

    def refer(self, shape: Named) -> Schema:
        if shape not in self._names:
            name = re.sub(r"\W", "_", shape.name, flags=re.ASCII)
            while name in self._schemas:
                name += "_"
            self._names[shape] = name
            self._schemas[name] = {}
            self._schemas[name] = shape.inner.schema(self)
        return {"$ref": f"#/$defs/{self._names[shape]}"}

    def merge(self, schemas: dict[str, Schema]) -> bool:
        """Adds these definitions, unless one of their names has another meaning here."""
        if any(self._schemas.get(name, schema) != schema for name, schema in schemas.items()):
            return False
        self._schemas.update(schemas)
        return True

    def complete(self, root: Schema) -> Schema:
        """The whole document. Its root is no reference, as tools for models require a ``type`` there."""
        if reference := root.pop("$ref", None):
            name = reference.removeprefix("#/$defs/")
            root = self._schemas[name] | root
            if json.dumps(reference) not in json.dumps(self._schemas):
                del self._schemas[name]
        return root | {"$defs": self._schemas} if self._schemas else root


class Shape(abc.ABC):
    # The values that fit, in words for an error.
    expected = "another value"

    @abc.abstractmethod
    def distance(self, value: Value) -> int | None:
        """A quick estimate by which a union orders its members: 0 is the best, and None cannot fit."""

    @abc.abstractmethod
    def load(self, value: Value, memo: Memo) -> Value:
        """Converts decoded JSON without changing it. Raises ``Mismatch``."""

    @abc.abstractmethod
    def schema(self, definitions: Definitions) -> Schema:
        """Raises ``NoSchema``."""

    def load_payload(self, value: Value) -> Value:
        try:
            return self.load(value, {})
        except RecursionError:
            raise Mismatch("the value is nested too deeply") from None

    def load_at(self, step: str | int, value: Value, memo: Memo) -> Value:
        try:
            return self.load(value, memo)
        except Mismatch as mismatch:
            raise Mismatch(mismatch.problem, (step, *mismatch.steps)) from None

    def document(self) -> Schema | None:
        """The whole JSON Schema, or None if there is nothing to say."""
        definitions = Definitions()
        try:
            return definitions.complete(self.schema(definitions)) or None
        except NoSchema:
            return None

    def _check_kind(self, value: Value) -> None:
        if self.distance(value) is None:
            raise Mismatch(f"expected {self.expected}, not {_KINDS[type(value)]}")


class Anything(Shape):
    def distance(self, value: Value) -> int | None:
        return 1

    def load(self, value: Value, memo: Memo) -> Value:
        return value

    def schema(self, definitions: Definitions) -> Schema:
        return {}


class Scalar(Shape):
    def __init__(self, cls: type) -> None:
        self.expected = _KINDS[cls]
        self._class = cls

    def distance(self, value: Value) -> int | None:
        if type(value) is self._class:
            return 0
        # JSON has one kind of number.
        is_whole = type(value) is int or (type(value) is float and value.is_integer())
        return 1 if is_whole and self._class in (int, float) else None

    def load(self, value: Value, memo: Memo) -> Value:
        self._check_kind(value)
        if self._class is not float:
            return int(value) if self._class is int else value
        with contextlib.suppress(OverflowError):
            if math.isfinite(value):
                number = float(value)
                # JavaScript writes a large float as its shortest digits, padded with zeros.
                if number != value and decimal.Decimal(repr(number)) != value:
                    raise Mismatch("the integer has more digits than a float can hold")
                return number
        raise Mismatch("the number is out of range")

    def schema(self, definitions: Definitions) -> Schema:
        if self._class is bytes:
            raise NoSchema
        return {"type": self.expected.split()[-1]}


class Formatted(Shape):
    """A value that travels as a string, such as a time."""

    def __init__(self, expected: str, parse: Callable[[str], object], **keywords: str) -> None:
        self.expected = expected
        self._parse = parse
        self._keywords = keywords

    def distance(self, value: Value) -> int | None:
        return 0 if isinstance(value, str) else None

    def load(self, value: Value, memo: Memo) -> Value:
        self._check_kind(value)
        pattern = self._keywords.get("pattern")
        with contextlib.suppress(ValueError, ArithmeticError):
            if pattern is None or re.fullmatch(pattern, value):
                return self._parse(value)
        raise Mismatch(f"expected {self.expected}")

    def schema(self, definitions: Definitions) -> Schema:
        return {"type": "string", **self._keywords}


class FileShape(Shape):
    expected = "a file"

    def __init__(self, cls: type[File]) -> None:
        self._class = cls

    def distance(self, value: Value) -> int | None:
        # A file with further fields or a fault is still a dict.
        return 0 if isinstance(value, File) else len(value) + 1 if isinstance(value, dict) else None

    def load(self, value: Value, memo: Memo) -> Value:
        self._check_kind(value)
        try:
            return self._class.from_json(value)
        except ValueError as error:
            raise Mismatch(str(error)) from None

    def schema(self, definitions: Definitions) -> Schema:
        return file_schema()


class Choice(Shape):
    """An enum or a literal. ``options`` pairs each JSON value with its Python value."""

    def __init__(self, options: Sequence[tuple[Value, object]]) -> None:
        self.options = options
        self.expected = " or ".join(json.dumps(sent) for sent, _ in options)

    def _matches(self, value: Value) -> list[object]:
        # Python has True == 1, and JSON does not.
        is_flag = isinstance(value, bool)
        return [option for sent, option in self.options if sent == value and isinstance(sent, bool) == is_flag]

    def distance(self, value: Value) -> int | None:
        return 0 if self._matches(value) else None

    def load(self, value: Value, memo: Memo) -> Value:
        if not (matches := self._matches(value)):
            raise Mismatch(f"expected {self.expected}")
        return matches[0]

    def schema(self, definitions: Definitions) -> Schema:
        values = [sent for sent, _ in self.options]
        kinds = {type(one) for one in values}
        return (Scalar(kinds.pop()).schema(definitions) if len(kinds) == 1 else {}) | {"enum": values}


class Array(Shape):
    expected = "an array"

    def __init__(self, item: Shape, make: Callable[[list[Value]], object] = list) -> None:
        self._item = item
        self._make = make

    def distance(self, value: Value) -> int | None:
        return 0 if isinstance(value, list) else None

    def load(self, value: Value, memo: Memo) -> Value:
        self._check_kind(value)
        items = [self._item.load_at(index, item, memo) for index, item in enumerate(value)]
        try:
            return self._make(items)
        except TypeError:
            raise Mismatch("expected items that a set can hold") from None

    def schema(self, definitions: Definitions) -> Schema:
        return {"type": "array", "items": self._item.schema(definitions)}


class FixedArray(Shape):
    expected = "an array"

    def __init__(self, items: Sequence[Shape], make: Callable[[list[Value]], object] = tuple) -> None:
        self._items = items
        self._make = make

    def distance(self, value: Value) -> int | None:
        return abs(len(value) - len(self._items)) if isinstance(value, list) else None

    def load(self, value: Value, memo: Memo) -> Value:
        self._check_kind(value)
        if len(value) != len(self._items):
            raise Mismatch(f"expected {len(self._items)} items, not {len(value)}")
        return self._make([item.load_at(index, value[index], memo) for index, item in enumerate(self._items)])

    def schema(self, definitions: Definitions) -> Schema:
        schema: Schema = {"type": "array", "minItems": len(self._items), "maxItems": len(self._items)}
        if self._items:
            schema["prefixItems"] = [item.schema(definitions) for item in self._items]
        return schema


class Dictionary(Shape):
    expected = "an object"

    def __init__(self, key: Shape, item: Shape) -> None:
        self._key = key
        self._item = item

    def distance(self, value: Value) -> int | None:
        return 0 if isinstance(value, dict) else _FILE_AS_OBJECT if isinstance(value, File) else None

    def load(self, value: Value, memo: Memo) -> Value:
        self._check_kind(value)
        if isinstance(value, File):
            value = value.to_json()
        loaded = {self._key.load_at(key, key, memo): self._item.load_at(key, item, memo) for key, item in value.items()}
        if len(loaded) < len(value):
            raise Mismatch("two keys stand for the same value")
        return loaded

    def schema(self, definitions: Definitions) -> Schema:
        schema: Schema = {"type": "object"}
        if keys := self._key.schema(definitions):
            schema["propertyNames"] = keys
        if items := self._item.schema(definitions):
            schema["additionalProperties"] = items
        return schema


@dataclass(frozen=True)
class Field:
    name: str
    shape: Shape
    is_required: bool
    # Further keywords of the field's schema.
    keywords: Schema


class Record(Shape):
    """A dataclass or a TypedDict. It ignores unknown fields, so that either side can add one first."""

    expected = "an object"

    def __init__(self, fields: Sequence[Field], make: Callable[[dict[str, Value]], object]) -> None:
        self._fields = fields
        self._make = make
        self._names = {field.name for field in fields}
        self._tags = [field for field in fields if isinstance(field.shape, Choice)]

    def distance(self, value: Value) -> int | None:
        if not isinstance(value, dict):
            return _FILE_AS_OBJECT + self._distance_of(value.to_json()) if isinstance(value, File) else None
        return self._distance_of(value)

    def _distance_of(self, value: dict[str, Value]) -> int:
        has_wrong_tag = any(tag.name in value and tag.shape.distance(value[tag.name]) is None for tag in self._tags)
        return len(value.keys() - self._names) + (len(value) if has_wrong_tag else 0)

    def load(self, value: Value, memo: Memo) -> Value:
        if isinstance(value, File):
            value = value.to_json()
        elif not isinstance(value, dict):
            self._check_kind(value)
        loaded = {}
        for field in self._fields:
            if field.name in value:
                loaded[field.name] = field.shape.load_at(field.name, value[field.name], memo)
            elif field.is_required:
                raise Mismatch("the field is required", (field.name,))
        try:
            return self._make(loaded)
        except ValueError as error:
            # A dataclass has refused the values in its __post_init__.
            raise Mismatch(str(error)) from None

    def schema(self, definitions: Definitions) -> Schema:
        properties = {field.name: field.shape.schema(definitions) | field.keywords for field in self._fields}
        required = [field.name for field in self._fields if field.is_required]
        return {"type": "object", "properties": properties, "required": required}


class Described(Shape):
    """Another shape with further keywords in its schema."""

    def __init__(self, inner: Shape, **keywords: str) -> None:
        self.inner = inner
        self.expected = inner.expected
        self._keywords = {name: text for name, text in keywords.items() if text}

    def distance(self, value: Value) -> int | None:
        return self.inner.distance(value)

    def load(self, value: Value, memo: Memo) -> Value:
        return self.inner.load(value, memo)

    def schema(self, definitions: Definitions) -> Schema:
        return self.inner.schema(definitions) | self._keywords


class Named(Described):
    """A class or an alias. It may contain itself, so it exists before ``define`` gives it its content."""

    def __init__(self, name: str) -> None:
        super().__init__(Anything())
        self.name = name
        self.expected = name

    def define(self, inner: Shape) -> None:
        self.inner = inner
        self.expected = inner.expected

    def schema(self, definitions: Definitions) -> Schema:
        return definitions.refer(self)
