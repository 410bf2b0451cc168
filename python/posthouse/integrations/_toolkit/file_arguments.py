"""Files as a tool's arguments. A model can write the text of a file, but hardly its base64.

For a parameter that is a file, the model writes ``{"type": "posthouse.file", "name": "a.csv", "text": "x,y"}``, or
gives base64 as ``data``. No path or URL is ever read, so a model cannot pass on a picture that it has only seen."""

from __future__ import annotations

import json

from ..._calls.payload import Value
from ..._typing.json_values import to_json
from ...file import FILE_TYPE, File
from .tool_schemas import Schema, subschemas

FILE_HELP = (
    "A file. Give its content as `text`, or as `data` if you have its exact base64. A path or a URL is not read. "
    "If you cannot give the content, as for a picture that you have only seen, tell the user."
)


def offer_text_files(parameters: Schema) -> None:
    """Replaces the schema of each file by one that also accepts text."""
    for schema in subschemas(parameters):
        match schema:
            case {"properties": {"type": {"const": kind}}} if kind == FILE_TYPE:
                schema["description"] = f"{schema.get('description', '')} {FILE_HELP}".strip()
                schema["properties"] = {"type": {"type": "string", "enum": [FILE_TYPE]}}
                schema["properties"] |= {name: {"type": "string"} for name in ("name", "media_type", "text", "data")}
                schema["required"] = ["type", "name"]


def with_files(arguments: Value) -> Value:
    """Completes the files in the arguments, as JSON. Raises ``ValueError`` for a file without a readable content."""
    try:
        text = to_json(arguments)
    except TypeError:
        # A request of bytes is no JSON, and has no files.
        return arguments
    return json.loads(text, object_hook=_complete) if FILE_TYPE in text else arguments


def _complete(fields: dict[str, Value]) -> dict[str, Value]:
    if fields.get("type") != FILE_TYPE:
        return fields
    name = str(fields.get("name") or "")
    media_type = str(fields.get("media_type") or "")
    # Some models fill each optional argument with null or an empty text.
    match fields.get("text"), fields.get("data"):
        case str(text), None | "":
            return File(text.encode(), name, media_type or ("" if "." in name else "text/plain")).to_json()
        case None | "", str(data):
            return File.from_json({"type": FILE_TYPE, "name": name, "media_type": media_type, "data": data}).to_json()
    raise ValueError(f"the file {name!r:.100} requires either `text` or `data` in base64: a path or a URL is not read")
