"""Writes and reads questions, answers and states, and checks answers against their schemas."""

from __future__ import annotations

import functools
import json
from typing import NoReturn

from .._backend import frames
from .._typing.json_values import UNICODE, to_json
from .._typing.read_back import ERROR_DATA
from .._typing.shapes import Value
from ..errors import CallError
from ..file import loads
from ..question import Ask, Question, QuestionHandler
from .request_check import CompiledSchema, InvalidRequest

QUESTION_BYTES = 1 << 20
ANSWER_BYTES = 1 << 20

_compiled = functools.lru_cache(32)(CompiledSchema)


class InvalidAnswer(InvalidRequest):
    """A worker has got an answer that its caller has not checked."""

    subject = "the answer does not fit the question's schema"


class ChildAsk(Ask):
    """Parks a call with the question of its child, which then gets the answer."""

    def __init__(self, key: str, question: Question) -> None:
        super().__init__(question.value, question.schema)
        self.key = key
        self.question_id = question.id


def pass_up(key: str) -> QuestionHandler:
    """An ``on_question`` that ends the handler with the question of the child with this key."""

    async def ask(question: Question) -> NoReturn:
        raise ChildAsk(key, question)

    return ask


def _utf8_json(value: Value, encoder: json.JSONEncoder = ERROR_DATA) -> bytes:
    """A lone surrogate becomes its escape in JSON."""
    return to_json(value, encoder).encode(errors="backslashreplace")


def ask_fields(ask: Ask) -> bytes:
    """The fields of the command ASK. Raises ``TypeError`` or ``ValueError``."""
    question = _utf8_json(ask.question)
    schema = b"" if ask.schema is None else _utf8_json(ask.schema, UNICODE)
    if (size := len(question) + len(schema)) > QUESTION_BYTES:
        raise ValueError(f"a question with its schema has at most {QUESTION_BYTES} bytes, and this one has {size}")
    if schema:
        try:
            _compiled(schema.decode())
        except ValueError as error:
            raise ValueError(f"the question's schema cannot be used: {error}") from None
    key, question_id = (ask.key, ask.question_id) if isinstance(ask, ChildAsk) else ("", "")
    return frames.encode_ask(
        question=question.decode(), schema=schema.decode(), child_key=key, child_question_id=question_id
    )


def read_question(question_id: str, value: str, schema: str, call_id: str) -> Question:
    """Raises ``invalid_result``."""
    try:
        document = json.loads(schema or "true")
        if isinstance(document, bool):
            document = None if document else {"not": {}}
        elif not isinstance(document, dict):
            raise ValueError("its schema is not an object")
        return Question(question_id, loads(value), document, call_id)
    except (ValueError, RecursionError) as problem:
        raise _malformed(problem, call_id) from None


def _malformed(problem: Exception, call_id: str) -> CallError:
    remedy = "report this to the owner of the skill"
    text = f"runtime error: the skill's question is malformed: {problem} ({remedy})"
    error = CallError(text, "invalid_result", remedy)
    error.data = {"path": "", "result": None}
    return error._of_call(call_id)


def _violation(answer: bytes, schema: str) -> dict[str, str] | None:
    if answer.strip() == b"null":
        return {"message": "an answer cannot be None", "path": ""}
    return _compiled(schema).violation(answer) if schema else None


def write_answer(question: Question, value: Value) -> bytes:
    """The JSON of an answer that fits its question."""
    answer = _utf8_json(value)
    if len(answer) > ANSWER_BYTES:
        raise ValueError(f"an answer has at most {ANSWER_BYTES} bytes, and this one has {len(answer)}")
    try:
        violation = _violation(answer, "" if question.schema is None else to_json(question.schema))
    except ValueError as problem:
        raise _malformed(problem, question.call_id) from None
    if violation:
        error = CallError(f"runtime error: {InvalidAnswer.subject}: {violation['message']}", "invalid_request")
        error.data = {"path": violation["path"]}
        raise error._of_call(question.call_id)
    return answer


def read_answer(answer: str, schema: str) -> Value:
    """Raises ``InvalidAnswer``."""
    try:
        value = loads(answer)
    except (ValueError, RecursionError):
        raise InvalidAnswer("its JSON does not decode") from None
    if violation := _violation(answer.encode(), schema):
        raise InvalidAnswer(violation["message"], violation["path"])
    return value
