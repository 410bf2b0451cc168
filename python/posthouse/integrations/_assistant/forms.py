"""A skill's question as the form of an MCP elicitation, which can only have a flat list of simple fields.

If the answer's schema is an object of texts, numbers, Booleans and choices, the form has one field for each
property. Otherwise it has the one field ``answer``, in which the user writes JSON unless the answer is one such
value. Without a schema the answer is text, but ``true``, ``false``, and an object or array in JSON are decoded.

Declining a Boolean question answers ``false``, and the tool of an MCP server learns that its form was declined or
dismissed. In all other cases, declining or dismissing the form cancels the call. An answer that does not fit brings
the form back with the reason, and the third such answer cancels the call.

If an approval is too long for a form, each long text in it is cut and marked. If the form still cannot show every
argument, the user can only decline."""

from __future__ import annotations

import contextlib
import json

from ..._calls.payload import Value
from ...file import File
from ...question import Question
from .._commands import REFUSALS
from .._toolkit.file_arguments import with_files
from .._toolkit.results import TEXT_CHARACTERS, result_text
from .definitions import DESCRIPTION_CHARACTERS, SCHEMA_BYTES, Json, is_small, shorten

# The one field of a form for an answer that is no flat object.
FIELD = "answer"
# The first revision in which a field can have several choices, and each choice a schema with a title.
LISTS_REVISION = "2025-11-25"
FORMATS = ("date", "date-time", "email", "uri")
REFERENCE_DEPTH = 8

_PROBLEM_CHARACTERS = 1 << 10
# The rest of a form's message is for the problem and the skill's name.
_QUESTION_CHARACTERS = TEXT_CHARACTERS - 2 * _PROBLEM_CHARACTERS
# In a question that is too long, each text is cut to the first of these lengths with which the whole fits.
_VALUE_CHARACTERS = (32 << 10, 8 << 10, 1 << 10)
_TOO_LONG = "this form cannot show all arguments, so the approval can only be declined"
_NUMBER = (int, float)
# The keywords that a field of each type may have, with the types of their values.
_KEYWORDS: dict[str, dict[str, tuple[type, ...]]] = {
    "string": {"default": (str,), "minLength": (int,), "maxLength": (int,)},
    "integer": {"default": (int,), "minimum": _NUMBER, "maximum": _NUMBER},
    "number": {"default": _NUMBER, "minimum": _NUMBER, "maximum": _NUMBER},
    "boolean": {"default": (bool,)},
    "array": {"minItems": (int,), "maxItems": (int,)},
}


class Form:
    def __init__(self, question: Question, revision: str) -> None:
        self._question = question
        self._has_lists = revision >= LISTS_REVISION
        self._root: Json = question.schema if isinstance(question.schema, dict) else {}
        self._accepts_refusals = False
        own = self._root if is_small(self._root, TEXT_CHARACTERS) else {}
        match own:
            case {"anyOf": [dict(requested), refusals]} if refusals == REFUSALS:
                self._accepts_refusals = True
                own = requested
        self._own = self._resolve(own)
        self._flat = self._flat_object(self._own)
        self._single = self._field(self._own)

    def request(self, skill: str, problem: str) -> Json:
        """The parameters of ``elicitation/create``. The problem is that of the user's last answer, or empty."""
        text = _text(self._question.value)
        if self._hides_arguments():
            text = f"({_TOO_LONG})\n{text}"
        preface = f"Your answer was not accepted: {shorten(problem, _PROBLEM_CHARACTERS)}\n" if problem else ""
        wrapped = {"type": "object", "properties": {FIELD: self._single or self._json_field()}, "required": [FIELD]}
        message = shorten(f"{preface}{skill} asks: {text}", TEXT_CHARACTERS)
        return {"message": message, "requestedSchema": self._flat or wrapped}

    def answer(self, reply: Json) -> Value:
        """The answer in a client's reply. None: the user has refused, and the skill has no answer for that."""
        action = reply.get("action")
        if action in REFUSALS["enum"]:
            if self._accepts_refusals:
                return action
            return False if action == "decline" and self._own.get("type") == "boolean" else None
        content = reply.get("content") or {}
        if action != "accept" or not isinstance(content, dict):
            raise ValueError("the client's reply is not the result of an elicitation")
        if self._hides_arguments() and content.get(FIELD) is not False:
            raise ValueError(_TOO_LONG)
        if self._flat:
            required = self._own.get("required")
            nullable = [name for name in self._flat["properties"] if name not in self._flat["required"]]
            nulls = {name: None for name in nullable if isinstance(required, list) and name in required}
            return nulls | {name: one for name, one in content.items() if one is not None}
        if (given := content.get(FIELD)) is None:
            raise ValueError(f"the field {FIELD} is missing")
        if isinstance(given, str) and not self._single:
            with contextlib.suppress(ValueError, RecursionError):
                parsed = json.loads(given)
                if isinstance(parsed, dict | list | bool) or (self._root and parsed is not None):
                    given = parsed
        return with_files(given)

    def _hides_arguments(self) -> bool:
        value = self._question.value
        return isinstance(value, dict) and value.get("kind") == "approval" and not _fits(_text(value))

    def _json_field(self) -> Json:
        if not self._root:
            return {"type": "string"}
        schema = shorten(json.dumps(self._root, ensure_ascii=False), SCHEMA_BYTES)
        return {"type": "string", "description": f"JSON that fits this schema: {schema}"}

    def _resolve(self, schema: Value) -> Json:
        """Follows references to definitions. A schema that also admits null gets the mark ``nullable`` instead."""
        for _ in range(REFERENCE_DEPTH):
            match schema:
                case {"$ref": str(reference), **rest}:
                    target: Value = {"#": self._root}
                    for step in reference.split("/"):
                        target = target.get(step) if isinstance(target, dict) else None
                    schema = target | rest if isinstance(target, dict) else {}
                case {"anyOf": [dict(one), {"type": "null"}] | [{"type": "null"}, dict(one)], **rest}:
                    schema = one | rest | {"nullable": True}
                case {"type": [kind, "null"] | ["null", kind], **rest}:
                    schema = rest | {"type": kind, "nullable": True}
                case dict():
                    return schema
        return {}

    def _flat_object(self, schema: Json) -> Json | None:
        given = schema.get("properties")
        required = schema.get("required", [])
        if schema.get("type", "object") != "object" or not isinstance(given, dict) or not isinstance(required, list):
            return None
        resolved = {name: self._resolve(one) for name, one in given.items()}
        fields = {name: self._field(one) for name, one in resolved.items()}
        if not all(fields.values()) or not all(isinstance(name, str) and name in fields for name in required):
            return None
        required = [name for name in required if not resolved[name].get("nullable")]
        flat = {"type": "object", "properties": fields, "required": required}
        return flat if is_small(flat, TEXT_CHARACTERS) else None

    def _field(self, schema: Json) -> Json | None:
        """None if no field can hold the value. Keywords that a form lacks are checked with the answer."""
        field = _choices(schema) or {"type": str(schema.get("type"))}
        if field["type"] not in _KEYWORDS:
            return None
        if field["type"] == "array":
            if not (self._has_lists and (choices := _choices(self._resolve(schema.get("items"))))):
                return None
            field["items"] = {"anyOf": _titled(choices)} if "enumNames" in choices else choices
            if _are_texts(schema.get("default")):
                field["default"] = schema["default"]
        elif self._has_lists and "enumNames" in field and "enumNames" not in schema:
            field = {"type": "string", "oneOf": _titled(field)}
        if field["type"] == "string" and schema.get("format") in FORMATS:
            field["format"] = schema["format"]
        for name in ("title", "description"):
            if isinstance(schema.get(name), str):
                field[name] = shorten(schema[name], DESCRIPTION_CHARACTERS)
        keywords = _KEYWORDS[field["type"]]
        return field | {name: schema[name] for name, kinds in keywords.items() if type(schema.get(name)) in kinds}


def _text(question: Value) -> str:
    text = _whole_text(question)
    with contextlib.suppress(RecursionError):
        for characters in _VALUE_CHARACTERS:
            if isinstance(question, dict) and not _fits(text):
                text = _whole_text(_cut_values(question, characters))
    return text


def _whole_text(question: Value) -> str:
    if not (isinstance(question, dict) and isinstance(message := question.get("message"), str)):
        return result_text(question)
    # The user must see what is approved, whatever the message says.
    rest = {name: one for name, one in question.items() if name not in ("kind", "message")}
    return message + (f"\n{result_text(rest)}" if rest else "")


def _fits(text: str) -> bool:
    return len(text) <= _QUESTION_CHARACTERS and len(shorten(text, TEXT_CHARACTERS)) <= _QUESTION_CHARACTERS


def _cut_values(value: Value, characters: int) -> Value:
    if isinstance(value, dict):
        return {name: _cut_values(one, characters) for name, one in value.items()}
    if isinstance(value, list):
        return [_cut_values(one, characters) for one in value]
    if isinstance(value, File):
        return shorten(result_text(value), characters)
    if isinstance(value, str) and len(value) > characters:
        return f"{value[:characters]} (cut: the whole text has {len(value)} characters)"
    return value


def _choices(schema: Json) -> Json | None:
    """The field for a choice among texts, in the form that all revisions have."""
    values = schema.get("enum", [schema.get("const")])
    titles = schema.get("enumNames")
    options = schema.get("oneOf", schema.get("anyOf"))
    if isinstance(options, list) and all(isinstance(one, dict) for one in options):
        values = [one.get("const") for one in options]
        titles = [one.get("title") for one in options]
    if not _are_texts(values):
        return None
    has_titles = isinstance(titles, list) and _are_texts(titles) and len(titles) == len(values)
    return {"type": "string", "enum": values} | ({"enumNames": titles} if has_titles else {})


def _titled(choices: Json) -> list[Json]:
    pairs = zip(choices["enum"], choices["enumNames"], strict=True)
    return [{"const": value, "title": title} for value, title in pairs]


def _are_texts(values: Value) -> bool:
    return isinstance(values, list) and bool(values) and all(isinstance(one, str) for one in values)
