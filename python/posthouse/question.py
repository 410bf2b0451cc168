"""A handler's question to its caller, and the events of a call's result."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Generic

from ._calls.listing import schema_text
from ._typing import results
from ._typing.shapes import Definitions, NoSchema, Value
from ._typing.type_variables import Result


class _CallState:
    def __repr__(self) -> str:
        return "call.state"


_CALL_STATE = _CallState()


class Ask(Exception):
    """A handler raises this to park its call until the caller answers. A parked call uses no concurrency.

    Any worker then starts the handler from its beginning, with ``Call.state`` and ``Call.answer``. The parts that the
    handler has yielded stay. Without ``Call.can_ask``, the call fails with the type ``Unanswerable``.

    That error's ``data`` has the ``question`` and the ``schema``. The worker checks each answer again, and fails the
    call with ``invalid_request`` if the caller has bypassed its own check.

    A call has one question at a time. In an exception group the first ``Ask`` counts, and the others are dropped. If
    the group also has an error that is not retried, the call fails with that error.

    Args:
        question: Text, or any value of JSON. With the schema it has at most 1 MiB.
        schema: A JSON Schema that the answer must fit, or a type such as ``bool`` or a dataclass.
        state: Bytes, text or a value of JSON, up to 16 MiB, which only the skill can read. Default: ``Call.state``.

    Attributes:
        has_state: Whether ``state`` was given.

    Raises:
        TypeError: The schema is neither a JSON Schema nor a type that JSON can carry.
        ValueError: The schema is text, but not JSON.
    """

    def __init__(self, question: Value, schema: object = None, state: Value = _CALL_STATE) -> None:
        super().__init__(question)
        self.question = question
        self.schema = _answer_schema(schema)
        self.has_state = state is not _CALL_STATE
        self.state = state if self.has_state else None

    def __str__(self) -> str:
        # Libraries write the exceptions that pass them to logs and spans, and the question is confidential.
        return "the handler asks its caller a question"


def _answer_schema(schema: object) -> dict[str, Any] | None:
    if schema is None:
        return None
    if isinstance(schema, Mapping | str):
        document = json.loads(schema_text(schema, "schema"))
        if not isinstance(document, dict):
            raise TypeError("schema must be a JSON object or a type")
        return document
    definitions = Definitions()
    try:
        return definitions.complete(results.shape_of(schema, "schema", is_result=False).schema(definitions)) or None
    except NoSchema:
        raise TypeError("an answer is JSON, which has no bytes: ask for a File") from None


@dataclass(frozen=True)
class Question:
    """A question that a call waits on.

    A plain ``on_question`` function runs in a thread, so it may call ``input``. An async one is cancelled when the
    call's next part, question or end arrives. If the function raises, or its answer does not fit, ``call`` raises that
    error. A call without a key then ends, and a call with a key keeps waiting. ``stream`` raises ``stream_diverged``
    instead of showing a question if the asking attempt has not repeated the parts so far.

    Attributes:
        id: The question's id. An answer counts only for the question that it names.
        value: The question: text, or any value of JSON.
        schema: The JSON Schema of the answer, or None for any value.
        call_id: The call's id.
    """

    id: str
    value: Value
    schema: dict[str, Any] | None
    call_id: str

    @property
    def text(self) -> str:
        """The question for a person: text as it is, else its ``message``, else its JSON. It is not escaped."""
        shown = self.value.get("message") if isinstance(self.value, dict) else self.value
        return shown if isinstance(shown, str) else json.dumps(self.value, ensure_ascii=False, default=repr)


# A function, plain or async, that returns the answer.
QuestionHandler = Callable[[Question], Any]


@dataclass(frozen=True)
class Part(Generic[Result]):
    """A part of a call's result, from ``CallHandle.events``.

    Attributes:
        value: The part.
        cursor: The place after this part. ``events(after=cursor)`` resumes there, in any process.
    """

    value: Result
    cursor: str


@dataclass(frozen=True)
class Restart:
    """Another attempt has replaced the result. Drop all parts so far: the result follows from its beginning."""
