"""Checks a skill's requests, and loads them as the type that its handler names."""

from __future__ import annotations

import json
import weakref

from .._backend import library
from .._typing.shapes import Mismatch, Shape, Value
from ..errors import PosthouseError
from ..file import json_default


class InvalidRequest(PosthouseError):
    """This skill's own request is invalid. The ``invalid_request`` of a nested call is a ``CallError``."""

    subject = "the request does not fit the skill's input schema"

    def __init__(self, problem: str, path: str = "") -> None:
        super().__init__(f"{self.subject}: {problem}", "invalid_request")
        self.data = {"path": path}


class CompiledSchema:
    """A JSON Schema in the library. The constructor raises ``ValueError`` for one that cannot be used."""

    def __init__(self, text: str) -> None:
        self._number = library.compile_schema(text.encode())
        weakref.finalize(self, library.release_schema, self._number).atexit = False

    def violation(self, text: bytes) -> dict[str, str] | None:
        return library.check_schema(self._number, text)


class RequestCheck:
    """The library checks a schema that the program has written. A shape checks while it loads."""

    def __init__(self, schema: str, shape: Shape | None) -> None:
        self._shape = shape
        self._schema = CompiledSchema(schema) if schema else None

    def load(self, request: Value) -> Value:
        if self._schema:
            self._check_schema(self._schema, request)
        try:
            return self._shape.load_payload(request) if self._shape else request
        except Mismatch as mismatch:
            raise InvalidRequest(str(mismatch), mismatch.path) from None

    def _check_schema(self, schema: CompiledSchema, request: Value) -> None:
        try:
            text = json.dumps(request, default=json_default)
        except TypeError:
            raise InvalidRequest("expected JSON or text, not bytes") from None
        if violation := schema.violation(text.encode()):
            raise InvalidRequest(violation["message"], violation["path"])
