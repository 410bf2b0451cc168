"""Lets a pydantic type read its own JSON, although it may write a field under another name than it reads."""

from __future__ import annotations

import copy
import math
from dataclasses import dataclass

from .core_schema import RECORDS, UNIONS, WRAPPED, Node, fields_of, nodes_in, walk
from .shapes import Mismatch, Value

Path = list[str | int]

_ABSENT = object()
# A dict in a union fits any object, but less well than a class that has exactly the object's fields.
_DICT_DISTANCE = (0, 0.5)
_NO_FIT = (math.inf, 0)


@dataclass(frozen=True)
class _Field:
    schema: Node
    # The key that pydantic writes, and the places that it reads, in order.
    written: str
    paths: list[Path]
    # The keys that stand for the field although pydantic does not read them.
    unread: list[str]

    @classmethod
    def parse(cls, name: str, node: Node, config: Node) -> _Field:
        alias = node.get("validation_alias", name) if config.get("validate_by_alias", True) else name
        if isinstance(alias, str):
            alias = [alias]
        paths = list(alias) if isinstance(alias[0], list) else [alias]
        if config.get("validate_by_name") or config.get("populate_by_name"):
            paths.append([name])
        written = node.get("serialization_alias", name)
        # An excluded field is never written, so its name stays unknown.
        keys = [] if node.get("serialization_exclude") else [written]
        if all(len(path) > 1 for path in paths):
            # The published schema cannot show an AliasPath, and has the field's name.
            keys.append(name)
        return cls(node["schema"], written, paths, [key for key in keys if [key] not in paths])


class _Record:
    def __init__(self, node: Node, config: Node) -> None:
        self.fields = [_Field.parse(name, field, config) for name, field in fields_of(node).items()]
        self.read = {path[0] for field in self.fields for path in field.paths}
        computed = {one.get("alias") or one["property_name"] for one in node.get("computed_fields", ())}
        self.written = {field.written for field in self.fields} | computed
        self.ignores_extra = config.get("extra_fields_behavior", "ignore") == "ignore"
        # These keys would be refused or stored as extra fields.
        self.dropped = set() if self.ignores_extra else computed - self.read


def _get(value: Value, path: Path) -> Value:
    for step in path:
        if not isinstance(value, dict | list):
            return _ABSENT
        try:
            value = value[step]  # type: ignore[index]
        except (LookupError, TypeError):
            return _ABSENT
    return value


def _with(container: Value, path: Path, item: Value) -> Value:
    """A copy of the container that has the item at the path."""
    if not path:
        return item
    step = path[0]
    kind = list if isinstance(step, int) else dict
    changed: Value = copy.copy(container) if isinstance(container, kind) else kind()
    if isinstance(step, int):
        length = step + 1 if step >= 0 else -step
        changed += [None] * (length - len(changed))
    changed[step] = _with(_get(changed, [step]), path[1:], item)
    return changed


def _misreads_bytes(config: Node) -> bool:
    return bool(config.get("ser_json_bytes", "utf8") != config.get("val_json_bytes", "utf8"))


class Aliases:
    """Moves each field of a payload from where a type writes it to where the type reads it.

    The receiver does this, so that the JSON stays what callers without the class and the output schema expect."""

    def __init__(self, root: Node, is_result: bool) -> None:
        self._root = root
        self._is_result = is_result
        self._definitions = {node["ref"]: node for node in walk(root) if "ref" in node}
        # By the ids of their nodes. An outer class comes first, so the nearest configuration prevails.
        self._records: dict[int, _Record] = {}
        self._misread_bytes: set[int] = set()
        for owner in walk(root):
            if owner is root or "config" in owner:
                self._configure(owner, owner.get("config", {}))
        self.is_required = bool(self._misread_bytes) or any(
            record.dropped or any(field.unread or field.paths[0] != [field.written] for field in record.fields)
            for record in self._records.values()
        )

    def _configure(self, owner: Node, config: Node) -> None:
        for node in walk(owner):
            if node.get("type") in RECORDS:
                self._records[id(node)] = _Record(node, config)
            elif node.get("type") == "bytes" and self._is_result and _misreads_bytes(config):
                self._misread_bytes.add(id(node))
            else:
                self._misread_bytes.discard(id(node))

    def known_keys(self) -> set[str | int]:
        """The keys that the outermost class writes or reads."""
        record = self._records.get(id(self._unwrap(self._root)))
        return record.read | record.written if record else set()

    def apply(self, value: Value) -> Value:
        """Leaves its argument as it is. Raises ``Mismatch``."""
        return self._move(self._root, value, ()) if self.is_required else value

    def _unwrap(self, node: Node) -> Node:
        while True:
            if node.get("type") == "definition-ref":
                node = self._definitions.get(node["schema_ref"], {})
            elif node.get("type") == "chain":
                node = node["steps"][0]
            elif node.get("type") == "call":
                node = node["arguments_schema"]
            elif key := next((key for key in WRAPPED if key in node), None):
                node = node[key]
            else:
                return node

    def _move(self, node: Node, value: Value, steps: tuple[str | int, ...]) -> Value:
        if not isinstance(value, dict | list):
            if self._misread_bytes and value and id(self._unwrap(node)) in self._misread_bytes:
                raise Mismatch("the model's val_json_bytes differs from its ser_json_bytes", steps)
            return value
        node = self._member(node, value)
        if isinstance(value, list):
            items = self._items(node) or [{}]
            last = len(items) - 1
            return [self._move(items[min(index, last)], item, (*steps, index)) for index, item in enumerate(value)]
        if record := self._records.get(id(node)):
            return self._move_fields(record, value, steps)
        if "values_schema" in node:
            return {key: self._move(node["values_schema"], item, (*steps, key)) for key, item in value.items()}
        return value

    def _move_fields(self, record: _Record, value: dict[str, Value], steps: tuple[str | int, ...]) -> Value:
        moved = {key: item for key, item in value.items() if key not in record.dropped}
        # One field may be written under a key that another reads. A result has the keys of the output schema.
        is_output = self._is_result and value.keys() == record.written
        for field in record.fields:
            source = next((path for path in field.paths if _get(value, path) is not _ABSENT), None)
            target = source or field.paths[0]
            if is_output and (source is None or source[0] != field.written):
                source = [field.written]
            elif source is None:
                keys = [key for key in field.unread if key in value and key not in record.read]
                source = [keys[0]] if keys else None
            if source is None:
                continue
            if source[0] not in record.read and not record.ignores_extra:
                moved.pop(str(source[0]), None)
            moved = _with(moved, target, self._move(field.schema, _get(value, source), (*steps, *source)))
        return moved

    def _items(self, node: Node) -> list[Node]:
        """The types of an array's items. The last stands for all further ones."""
        key = {"named-tuple": "fields", "arguments": "arguments_schema"}.get(node.get("type", ""), "items_schema")
        return nodes_in(node.get(key))

    def _member(self, node: Node, value: Value) -> Node:
        """The unwrapped node, or for a union that member which is nearest to the value."""
        node = self._unwrap(node)
        if node.get("type") not in UNIONS:
            return node
        members = [self._member(one, value) for one in nodes_in(node["choices"])]
        return min(members, key=lambda member: self._distance(member, value))

    def _distance(self, node: Node, value: Value) -> tuple[float, float]:
        """The numbers of unknown and of missing fields. A collection is judged by its first item."""
        if record := self._records.get(id(node)):
            if not isinstance(value, dict) or any(self._is_wrong_tag(field, value) for field in record.fields):
                return _NO_FIT
            return len(value.keys() - record.read - record.written), len(record.written - value.keys())
        is_array = isinstance(value, list)
        items = self._items(node) if is_array else nodes_in(node.get("values_schema"))
        if not items:
            return _NO_FIT
        first = next(iter(value if is_array else value.values()), None)
        item = self._unwrap(items[0])
        return self._distance(item, first) if id(item) in self._records else _DICT_DISTANCE

    def _is_wrong_tag(self, field: _Field, value: dict[str, Value]) -> bool:
        options = self._unwrap(field.schema).get("expected")
        if not options or field.written not in value:
            return False
        return value[field.written] not in [getattr(option, "value", option) for option in options]
