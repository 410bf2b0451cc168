"""Moves the skills' JSON Schemas into an OpenAPI document, where equal types are one schema and each has its own name.

Generators of clients make a class of each schema, and name it after the schema's title. One skill's schema must not
break the whole document."""

from __future__ import annotations

import collections
import itertools
import json
import re
import urllib.parse
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from ...._calls.payload import Value
from ....file import file_schema
from ..._assistant.definitions import is_small
from ..._toolkit.tool_schemas import Schema, subschemas

PREFIX = "#/components/schemas/"

# A record's schema has 128 KiB at most, without spaces.
_SCHEMA_BYTES = 256 << 10
_DEFINITIONS = ("$defs", "definitions")
# These keywords give a reference another meaning inside a larger document.
_SCOPING = ("$id", "$anchor", "$dynamicRef", "$dynamicAnchor", "$recursiveRef")
# If types differ only at the end of a longer chain of references, the search for equal ones takes too long.
_LONGEST_CHAIN = 64
# The word that a keyword adds to the name of a type within it. Any other keyword adds `value`.
_PLACES = {"properties": "", "items": "item", "anyOf": "option", "oneOf": "option"}
# A generator makes a file's name of a type's name.
_NAME_CHARACTERS = 64
# A component is an object, so these stand for the schemas `true` and `false`.
_ANYTHING: Schema = {}
_NOTHING: Schema = {"not": {}}
# The code of openapi-python-client imports these names, which a class would hide.
_IMPORTED = ("Any", "AuthenticatedClient", "Client", "File", "HTTPStatus", "Mapping", "Response", "T", "UUID", "Unset")


@dataclass(eq=False)
class _Type:
    """A skill's schema, or a part of it that has properties or is the target of a reference.

    Attributes:
        use: The name of the skill's input or output.
        name: The name that the type would like to have, or empty.
        body: The schema, with a ``_Type`` in place of the text of each reference.
    """

    use: str
    name: str = ""
    body: Schema = field(default_factory=dict)


class _Unmovable(Exception):
    """A reference has no target within its schema."""


def as_components(
    inputs: Mapping[str, Value], outputs: Mapping[str, Value], fixed: Mapping[str, Schema]
) -> tuple[dict[str, Schema], dict[str, str]]:
    """Returns the components with the fixed ones, and the component's name for each key of the inputs and outputs.

    A schema that cannot be moved, such as one that refers to another document, becomes one that admits anything."""
    by_use = {use: _types_of(schema, use) for use, schema in itertools.chain(inputs.items(), outputs.items())}
    types = list(itertools.chain.from_iterable(by_use.values()))
    equal = _first_equals(types, with_defaults=True)
    # The SDK states a field's default only for an input. A client sends no output, so the input's schema fits both.
    similar = _first_equals(types, with_defaults=False)
    chosen = {one: equal[one if one.use in inputs else similar[one]] for one in types}
    names = _names(list(dict.fromkeys(chosen.values())), fixed)
    references = {one: PREFIX + names[chosen[one]] for one in types}
    components = dict(fixed)
    for one, name in names.items():
        components[name] = json.loads(json.dumps(one.body, default=references.__getitem__))
        if "title" in one.body:
            components[name]["title"] = name
    return components, {use: names[chosen[root]] for use, (root, *_) in by_use.items()}


def _types_of(schema: Value, use: str) -> list[_Type]:
    """The first type is the whole schema."""
    if isinstance(schema, dict) and is_small(schema, _SCHEMA_BYTES):
        root = {key: value for key, value in schema.items() if key not in ("$schema", "$id")}
        if not _has_scopes(root):
            try:
                return _Splitter(root, use).types()
            except _Unmovable:
                pass
    return [_Type(use)]


def _has_scopes(value: Value) -> bool:
    """Whether any object has such a keyword, or refers to another document. Some tools follow even those in data."""
    if isinstance(value, list):
        return any(map(_has_scopes, value))
    if not isinstance(value, dict):
        return False
    is_external = isinstance(reference := value.get("$ref"), str) and not reference.startswith("#")
    return is_external or any(isinstance(value.get(key), str) for key in _SCOPING) or _has_scopes(list(value.values()))


class _Splitter:
    """Splits one schema into the types that its root leads to."""

    def __init__(self, root: Schema, use: str) -> None:
        self._root = root
        self._use = use
        # These tables have the `id` of a part of the root. Its other objects are data, or have names as keys.
        self._schemas = {id(one) for one in subschemas(root)}
        self._types: dict[int, _Type] = {}
        self._unread: list[tuple[Schema, _Type]] = []

    def types(self) -> list[_Type]:
        self._type_at("#")
        while self._unread:
            schema, one = self._unread.pop()
            one.body = self._body(schema, one.name)
            if "$ref" in one.body:
                # Generators follow a component that is a reference, and make its target's class a second time.
                one.body["allOf"] = [{"$ref": one.body.pop("$ref")}, *_list(one.body.get("allOf"))]
        return list(self._types.values())

    def _type_at(self, reference: Value) -> _Type:
        schema, key = self._target(reference)
        # A root that is only a reference is that reference's target.
        if schema is self._root and schema.keys() - _DEFINITIONS == {"$ref"}:
            schema, key = self._target(schema["$ref"])
        return self._type_of(schema, key)

    def _type_of(self, schema: Schema, place: str) -> _Type:
        """A type without a title is named after its place."""
        if id(schema) not in self._types:
            title = "Posthouse file" if schema == file_schema() else schema.get("title")
            self._types[id(schema)] = _Type(self._use, _class_name(title) or _class_name(place))
            self._unread.append((schema, self._types[id(schema)]))
        return self._types[id(schema)]

    def _target(self, reference: Value) -> tuple[Schema, str]:
        """The schema that a reference names, and its key if it is a definition."""
        document, *written = str(reference).split("/")
        steps = [urllib.parse.unquote(one).replace("~1", "/").replace("~0", "~") for one in written]
        target: Value = self._root if document == "#" else None
        for step in steps:
            if isinstance(target, list):
                target = target[int(step)] if re.fullmatch("[0-9]{1,6}", step) and int(step) < len(target) else None
            else:
                target = target.get(step) if isinstance(target, dict) else None
        if isinstance(target, bool):
            target = _ANYTHING if target else _NOTHING
        elif id(target) not in self._schemas:
            raise _Unmovable
        return target, steps[1] if len(steps) == 2 and steps[0] in _DEFINITIONS else ""

    def _body(self, schema: Schema, place: str) -> Schema:
        body = {
            keyword: self._part(value, f"{place} {_PLACES.get(keyword, 'value')}")
            for keyword, value in schema.items()
            if keyword not in _DEFINITIONS
        }
        if "$ref" in schema:
            body["$ref"] = self._type_at(schema["$ref"])
        match body:
            case {"discriminator": {"mapping": dict(mapping)}}:
                mapping |= {tag: self._type_at(to) for tag, to in mapping.items() if str(to).startswith("#")}
            case {"type": "array"} if not body.get("prefixItems"):
                # Generators require this keyword.
                body.setdefault("items", {})
        return body

    def _part(self, value: Value, place: str) -> Value:
        if isinstance(value, list):
            return [self._part(item, place) for item in value]
        if not isinstance(value, dict):
            return value
        if id(value) not in self._schemas:
            return {key: self._part(item, f"{place} {key}") for key, item in value.items()}
        if isinstance(value.get("properties"), dict):
            return {"$ref": self._type_of(value, place)}
        return self._body(value, place)


def _list(value: Value) -> list[Value]:
    return value if isinstance(value, list) else []


def _class_name(title: Value) -> str:
    """``Page[Order]`` gives ``PageOrder``. A title without a Latin letter at its start gives empty text."""
    words = re.findall("[A-Za-z0-9]+", title) if isinstance(title, str) else []
    name = "".join(word[0].upper() + word[1:] for word in words)
    return name[:_NAME_CHARACTERS] if name[:1].isalpha() else ""


def _first_equals(types: Sequence[_Type], with_defaults: bool) -> dict[_Type, _Type]:
    """Maps each type to the first equal one. Types can refer to themselves, so this refines a partition of them."""
    targets: dict[_Type, list[_Type]] = {one: [] for one in types}
    texts = []
    for one in types:
        body = one.body if with_defaults else _without_defaults(one.body)
        # Other types, such as a plain string, would otherwise get the name of an unrelated skill's.
        name = "" if "properties" in body else one.name or one.use
        texts.append((name, json.dumps(body, sort_keys=True, default=targets[one].append)))
    firsts = _firsts(types, texts)
    for _ in range(_LONGEST_CHAIN):
        refined = _firsts(types, [(firsts[one], *(firsts[target] for target in targets[one])) for one in types])
        if refined == firsts:
            return firsts
        firsts = refined
    return {one: one for one in types}


def _firsts(types: Sequence[_Type], marks: Iterable[Hashable]) -> dict[_Type, _Type]:
    seen: dict[Hashable, _Type] = {}
    return {one: seen.setdefault(mark, one) for one, mark in zip(types, marks, strict=True)}


def _without_defaults(body: Schema) -> Schema:
    if not isinstance(properties := body.get("properties"), dict):
        return body
    bare = {
        name: {key: value for key, value in one.items() if key != "default"} if isinstance(one, dict) else one
        for name, one in properties.items()
    }
    return body | {"properties": bare}


def _names(types: Sequence[_Type], fixed: Mapping[str, Schema]) -> dict[_Type, str]:
    """Types that would like one name all get their use before it, so a new skill never gives a name another meaning."""
    wishes = [*fixed.items(), *((name, {}) for name in _IMPORTED)]
    wishes += [(one.name, one.body) for one in types if one.name]
    claims = collections.Counter(claim for name, body in wishes for claim in _claims(name, body))
    taken = set(claims)
    repetitions: collections.Counter[str] = collections.Counter()
    names = {}
    for one in types:
        name = one.name
        if not name or claims[folded(name)] > 1:
            name = stem = f"{one.use}.{name}".rstrip(".")
            while folded(name) in taken:
                repetitions[folded(stem)] += 1
                name = f"{stem}.{repetitions[folded(stem)] + 1}"
            taken |= _claims(name, one.body)
        names[one] = name
    return names


def _claims(name: str, body: Schema) -> set[str]:
    """The names of a type's classes. A generator calls that of the field ``status`` of ``Order`` ``OrderStatus``."""
    return {folded(name + suffix) for suffix in ("", *_inner_classes(body))}


def _inner_classes(body: Schema) -> Iterator[str]:
    properties = body.get("properties")
    for key, one in properties.items() if isinstance(properties, dict) else ():
        if isinstance(one, dict):
            name = str(one.get("title", key))
            if _is_class(one):
                yield name
            if _is_class(one.get("items")):
                yield f"{key}Item"


def _is_class(schema: Value) -> bool:
    return isinstance(schema, dict) and ("enum" in schema or schema.get("type") == "object")


def folded(name: str) -> str:
    """Generators change a name's case and punctuation."""
    return re.sub("[^a-z0-9]", "", name.lower())
