"""Makes the shape of an annotation."""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
import decimal
import enum
import inspect
import json
import types
import typing
import uuid
from collections import abc
from typing import Any, get_args, get_origin

from ..file import File
from . import pydantic_adapter, shapes
from .json_values import to_json
from .scopes import Scopes, origin_of
from .shapes import Field, Formatted, Shape, Value
from .unions import Union


def _parse_datetime(text: str) -> datetime.datetime:
    # Python would read a date alone as its midnight.
    if len(text) <= len("2030-01-31"):
        raise ValueError("the time is missing")
    return datetime.datetime.fromisoformat(text.upper())


_DECIMAL = r"^[+-]?[0-9]+(\.[0-9]+)?([eE][+-]?[0-9]+)?$"
_INTEGER_KEY = Formatted("an integer as the key", int, pattern="^-?[0-9]+$")
_SIMPLE: dict[type, Shape] = {
    **{cls: shapes.Scalar(cls) for cls in (type(None), bool, int, float, str, bytes)},
    datetime.datetime: Formatted("a date and time in ISO 8601", _parse_datetime, format="date-time"),
    datetime.date: Formatted("a date in ISO 8601", datetime.date.fromisoformat, format="date"),
    datetime.time: Formatted("a time in ISO 8601", datetime.time.fromisoformat, format="time"),
    uuid.UUID: Formatted("a UUID", uuid.UUID, format="uuid"),
    decimal.Decimal: Formatted("a decimal number in a string", decimal.Decimal, pattern=_DECIMAL),
}
# The class that each kind of collection is loaded as.
_ARRAYS: dict[type, type] = {
    **dict.fromkeys((list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable), list),
    **dict.fromkeys((set, abc.Set, abc.MutableSet), set),
    frozenset: frozenset,
}
# These are compared by name, because typing_extensions has its own objects for some.
_QUALIFIERS = ("Required", "NotRequired", "ReadOnly", "Final")


def _qualifiers(annotation: object) -> list[str]:
    origin = get_origin(annotation)
    name = getattr(origin, "_name", "")
    if origin is typing.Annotated or name in _QUALIFIERS:
        return [name, *_qualifiers(get_args(annotation)[0])]
    return []


def _substitute(annotation: Value, bindings: dict[object, object]) -> Value:
    if isinstance(annotation, typing.TypeVar):
        return bindings.get(annotation, annotation)
    if bindings and get_origin(annotation) and (parameters := getattr(annotation, "__parameters__", ())):
        return annotation[tuple(bindings.get(one, one) for one in parameters)]
    return annotation


def _bindings(annotation: Value, field: str | None = None) -> dict[object, object]:
    """What the type variables stand for in a generic type, or in that base of it which declares the field."""
    cls = origin_of(annotation)
    own = dict(zip(getattr(cls, "__parameters__", ()), get_args(annotation), strict=False))
    # A TypedDict repeats the annotations of its bases as its own.
    if field is None or (field in inspect.get_annotations(cls) and not issubclass(cls, dict)):
        return own
    for base in vars(cls).get("__orig_bases__", cls.__bases__):
        ancestors = getattr(origin_of(base), "__mro__", ())
        if any(field in inspect.get_annotations(one) for one in ancestors):
            return _bindings(_substitute(base, own), field)
    return own


def _class_description(cls: type) -> str:
    text = vars(cls).get("__doc__") or ""
    # The docstring that Python generates is the class's signature, with all its defaults.
    return "" if text.startswith(f"{cls.__name__}(") else inspect.cleandoc(text)


def _default_keyword(field: dataclasses.Field[Any]) -> shapes.Schema:
    """A default such as a time would differ between replicas, and one with ``repr=False`` may be a secret."""
    if field.repr and isinstance(field.default, str | int | float | enum.Enum | None):
        with contextlib.suppress(TypeError, ValueError):
            return {"default": json.loads(to_json(field.default))}
    return {}


def _choice(options: abc.Iterable[object]) -> Shape:
    return shapes.Choice([(json.loads(to_json(option)), option) for option in options])


class _Flags(shapes.Scalar):
    """An ``enum.Flag``, whose members can be combined."""

    def __init__(self, cls: type[enum.Flag]) -> None:
        super().__init__(int)
        self._flags = cls

    def load(self, value: Value, memo: shapes.Memo) -> Value:
        try:
            return self._flags(super().load(value, memo))
        except ValueError:
            raise shapes.Mismatch(f"expected a combination of the flags of {self._flags.__name__}") from None


def _written_keys(cls: Value) -> set[str]:
    if dataclasses.is_dataclass(cls):
        return {field.name for field in dataclasses.fields(cls)}
    return {field.serialization_alias or name for name, field in cls.model_fields.items()}


class _Exact(shapes.Described):
    """A class in a field. It refuses the JSON of a subclass, whose further fields it would drop."""

    def __init__(self, inner: Shape, cls: type) -> None:
        super().__init__(inner)
        self._class = cls
        self._field_count = len(_written_keys(cls))

    def load(self, value: Value, memo: shapes.Memo) -> Value:
        if isinstance(value, dict) and len(value) > self._field_count:
            self._refuse_subclasses(self._class, value)
        return self.inner.load(value, memo)

    def _refuse_subclasses(self, base: type, value: dict[str, Value]) -> None:
        subclasses: list[Value] = base.__subclasses__()
        for cls in subclasses:
            if value.keys() == _written_keys(cls):
                raise shapes.Mismatch(f"expected {self._class.__name__}, not its subclass {cls.__name__}")
            self._refuse_subclasses(cls, value)


class ShapeBuilder:
    """Builds one type. A result also has the fields that its class computes, which a request cannot set."""

    def __init__(self, scopes: Scopes, *, is_result: bool) -> None:
        self._scopes = scopes
        self._is_result = is_result
        # This is a list because not every annotation can be hashed.
        self._named: list[tuple[object, Shape]] = []
        self._field_depth = 0

    def build(self, annotation: Value) -> Shape:
        """Raises ``TypeError`` for a type that JSON cannot carry, and ``NameError`` for an unknown name."""
        origin = origin_of(annotation)
        arguments = get_args(annotation)
        if annotation is Any or annotation is object:
            return shapes.Anything()
        if annotation is None:
            return _SIMPLE[type(None)]
        if isinstance(annotation, typing.TypeVar):
            return self.build(annotation.__bound__ or Any)
        if isinstance(annotation, typing.NewType):
            return self.build(annotation.__supertype__)
        if isinstance(annotation, dataclasses.InitVar):
            return self.build(annotation.type)
        if origin is typing.Annotated:
            return self._annotated(annotation)
        if _qualifiers(annotation):
            return self.build(arguments[0])
        if origin is typing.Literal:
            return _choice(arguments)
        if origin is typing.Union or origin is types.UnionType:
            return Union([self.build(one) for one in arguments])
        if type(origin).__name__ == "TypeAliasType":
            return self._define(annotation, lambda: self.build(_substitute(origin.__value__, _bindings(annotation))))
        if isinstance(origin, type) and issubclass(origin, File):
            return shapes.FileShape(origin)
        if isinstance(origin, type) and (shape := self._of_class(annotation, origin, arguments)):
            has_fields = dataclasses.is_dataclass(origin) or hasattr(origin, "model_fields")
            return _Exact(shape, origin) if self._field_depth and has_fields else shape
        raise TypeError(f"{annotation!r} is not a type that a request or a result can have")

    def _of_class(self, annotation: Value, cls: Value, arguments: tuple[Any, ...]) -> Shape | None:
        if cls is bytes and self._field_depth:
            raise TypeError("JSON has no bytes, so send them as the whole payload, as a File, or as a string in Base64")
        if cls in _SIMPLE:
            return _SIMPLE[cls]
        if pydantic_adapter.owns(cls):
            return pydantic_adapter.Model(annotation, self._is_result, self._scopes.local_names(cls))
        if issubclass(cls, enum.Enum):
            return _Flags(cls) if issubclass(cls, enum.Flag) else _choice(cls)
        if cls in _ARRAYS:
            return shapes.Array(self.build(arguments[0] if arguments else Any), _ARRAYS[cls])
        if cls is tuple:
            if hasattr(annotation, "__args__") and ... not in arguments:
                return shapes.FixedArray([self.build(one) for one in arguments])
            return shapes.Array(self.build(arguments[0] if arguments else Any), tuple)
        if cls in (dict, abc.Mapping, abc.MutableMapping):
            key, item = arguments or (Any, Any)
            return shapes.Dictionary(self._key(key), self.build(item))
        if hasattr(cls, "__dataclass_fields__"):
            make = self._dataclass
        elif hasattr(cls, "__required_keys__"):
            make = self._typed_dict
        elif issubclass(cls, tuple) and hasattr(cls, "_fields"):
            make = self._named_tuple
        else:
            return None

        def content() -> Shape:
            hints = self._scopes.field_types(cls)
            bound = {name: _substitute(hint, _bindings(annotation, name)) for name, hint in hints.items()}
            return shapes.Described(make(cls, bound), title=cls.__name__, description=_class_description(cls))

        return self._define(annotation, content)

    def _define(self, annotation: Value, content: abc.Callable[[], Shape]) -> Shape:
        for known, shape in self._named:
            if known == annotation:
                return shape
        named = shapes.Named(annotation.__name__)
        self._named.append((annotation, named))
        named.define(content())
        return named

    def _annotated(self, annotation: Value) -> Shape:
        inner, *metadata = get_args(annotation)
        shape: Shape
        if any(map(pydantic_adapter.is_constraint, metadata)):
            shape = pydantic_adapter.Model(annotation, self._is_result, {})
        else:
            shape = self.build(inner)
        texts = [one for one in metadata if isinstance(one, str)]
        return shapes.Described(shape, description=texts[-1]) if texts else shape

    def _key(self, annotation: Value) -> Shape:
        """JSON's keys are strings."""
        shape = self.build(annotation)
        while isinstance(shape, shapes.Described):
            shape = shape.inner
        if shape is _SIMPLE[str]:
            return shapes.Anything()
        if shape is _SIMPLE[int]:
            return _INTEGER_KEY
        if isinstance(shape, shapes.Choice):
            options = [(sent if isinstance(sent, str) else to_json(sent), one) for sent, one in shape.options]
            return shapes.Choice(options)
        if isinstance(shape, shapes.Anything | Formatted | pydantic_adapter.Model):
            return shape
        raise TypeError(f"{annotation!r} is not a type that the keys of a JSON object can have")

    def _field(self, cls: type, name: str, annotation: object) -> Shape:
        self._field_depth += 1
        try:
            return self.build(annotation)
        except TypeError as error:
            raise TypeError(f"{cls.__name__}.{name}: {error}") from None
        finally:
            self._field_depth -= 1

    def _dataclass(self, cls: Value, hints: dict[str, Any]) -> Shape:
        stored = dataclasses.fields(cls)
        fields = []
        for name, field in cls.__dataclass_fields__.items():
            is_argument = isinstance(hints[name], dataclasses.InitVar)
            if is_argument or (field in stored and (field.init or self._is_result)):
                has_default = not (field.default is field.default_factory is dataclasses.MISSING)
                keywords = {} if self._is_result else _default_keyword(field)
                fields.append(
                    Field(name, self._field(cls, name, hints[name]), field.init and not has_default, keywords)
                )
        computed = [field.name for field in stored if not field.init]

        def make(values: dict[str, Value]) -> object:
            later = {name: values.pop(name) for name in computed if name in values}
            made = cls(**values)
            for name, value in later.items():
                object.__setattr__(made, name, value)
            return made

        return shapes.Record(fields, make)

    def _typed_dict(self, cls: Value, hints: dict[str, Any]) -> Shape:
        fields = []
        for name, hint in hints.items():
            # __required_keys__ overlooks the qualifiers in postponed annotations.
            marks = _qualifiers(hint)
            is_required = "Required" in marks or ("NotRequired" not in marks and name in cls.__required_keys__)
            fields.append(Field(name, self._field(cls, name, hint), is_required, {}))
        return shapes.Record(fields, dict)

    def _named_tuple(self, cls: Value, hints: dict[str, Any]) -> Shape:
        return shapes.FixedArray([self._field(cls, name, hints.get(name, Any)) for name in cls._fields], cls._make)
