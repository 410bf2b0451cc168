"""Checks a skill's requests, and loads them as the type that its handler names."""

from __future__ import annotations

import json
import weakref

from .._backend import library
from .._typing.shapes import Mismatch, Shape, Value
from ..errors import PosthouseError


class InvalidRequest(PosthouseError):
    """This skill's own request is invalid. The ``invalid_request`` of a nested call is a ``CallError``."""

    def __init__(self, problem: str, path: str = "") -> None:
        super().__init__(f"the request does not fit the skill's input schema: {problem}", "invalid_request")
        self.data = {"path": path}


class RequestCheck:
    """The library checks a schema that the program has written. A shape checks while it loads."""

    def __init__(self, schema: str, shape: Shape | None) -> None:
        self._shape = shape
        self._schema = library.compile_schema(schema.encode()) if schema else 0
        if self._schema:
            weakref.finalize(self, library.release_schema, self._schema).atexit = False

    def load(self, request: Value) -> Value:
        if self._schema:
            self._check_schema(request)
        try:
            return self._shape.load_payload(request) if self._shape else request
        except Mismatch as mismatch:
            raise InvalidRequest(str(mismatch), mismatch.path) from None

    def _check_schema(self, request: Value) -> None:
        try:
            text = json.dumps(request)
        except TypeError:
            raise InvalidRequest("expected JSON or text, not bytes") from None
        if violation := library.check_schema(self._schema, text.encode()):
            raise InvalidRequest(violation["message"], violation["path"])
