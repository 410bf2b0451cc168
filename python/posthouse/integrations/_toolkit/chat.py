"""The request of a served agent: a prompt, or a list of messages with files.

The model gets a text file as text, and any other file in its framework's own form. If you give ``add_skill`` an
``input_schema`` of your own for an agent that expects a prompt, the prompt is the request as JSON, followed by its
files. A model that has a served agent as a tool is offered only the prompt, and no list of messages."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import json

from ..._calls.payload import Value
from ..._calls.request_check import InvalidRequest
from ..._typing.json_values import make_encoder, simplify, to_json
from ...file import File, file_schema
from .served_run import ServedRun
from .tool_schemas import CHAT_TITLE, Schema

_PROMPT: Schema = {"type": "string", "description": "What the agent is asked, in plain words."}
_PART: Schema = {"anyOf": [{"type": "string"}, file_schema()]}
# A message has no other role or field, so that a caller cannot write instructions, tool calls or approvals.
_MESSAGE: Schema = {
    "type": "object",
    "properties": {
        "role": {"type": "string", "enum": ["user", "assistant"]},
        "content": {"anyOf": [*_PART["anyOf"], {"type": "array", "items": _PART, "minItems": 1}]},
    },
    "required": ["role", "content"],
    "additionalProperties": False,
}
CHAT_SCHEMA: Schema = {
    "title": CHAT_TITLE,
    "description": _PROMPT["description"],
    "anyOf": [_PROMPT, {"type": "array", "items": _MESSAGE, "minItems": 1}],
}
_TEXT_ENDINGS = ("/json", "+json", "/xml", "+xml", "/yaml")


@dataclasses.dataclass(frozen=True)
class Message:
    is_user: bool
    # Only a user's message has files, and none of them is text.
    parts: list[str | File]

    @property
    def has_files(self) -> bool:
        return any(isinstance(one, File) for one in self.parts)

    @property
    def text(self) -> str:
        return "\n".join(one if isinstance(one, str) else _note(one) for one in self.parts)


def messages_of(run: ServedRun, has_history: bool = False) -> list[Message]:
    """The request's messages, of which the last is a user's. Raises ``InvalidRequest``."""
    request = run.call.input
    if not (run.accepts_messages and isinstance(request, list)):
        return [Message(True, [request] if isinstance(request, str) else _json_parts(request))]
    messages = [_message(one["role"] == "user", one["content"]) for one in request]
    if not messages[-1].is_user:
        raise InvalidRequest("the last message must have the role user")
    if has_history and not all(one.is_user for one in messages):
        raise InvalidRequest("the agent stores this conversation, so send only the user's new messages")
    return messages


def _message(is_user: bool, content: Value) -> Message:
    message = Message(is_user, [_readable(one) for one in (content if isinstance(content, list) else [content])])
    # Providers accept no files from the assistant.
    return message if is_user else Message(False, [message.text])


def _json_parts(request: Value) -> list[str | File]:
    """With an ``input_schema`` of the program's own, the prompt is the request as JSON, followed by its files."""
    files: dict[int, File] = {}

    def extract(value: object) -> object:
        return _note(files.setdefault(id(value), value)) if isinstance(value, File) else simplify(value)

    text = to_json(request, make_encoder(extract, ensure_ascii=False))
    return [text, *map(_readable, files.values())]


def _readable(part: object) -> str | File:
    """Few providers accept a text file as a file, and every model reads its text."""
    if isinstance(part, str):
        return part
    if not isinstance(part, File):
        raise InvalidRequest("a message has a malformed file")
    kind = part.media_type.partition(";")[0].strip().lower()
    if kind.startswith("text/") or kind.endswith(_TEXT_ENDINGS):
        with contextlib.suppress(UnicodeDecodeError):
            return f"{_note(part)}\n{part.data.decode()}"
    return part


def _note(file: File) -> str:
    return f"(file {json.dumps(file.name, ensure_ascii=False)}, {file.media_type})"


def base64_of(file: File) -> str:
    return base64.b64encode(file.data).decode()
