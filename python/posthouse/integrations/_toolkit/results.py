"""Splits any result into what a model can read: a bounded text, and files.

A result is truncated after 65,536 characters, and one above 16 MiB is an error. UTF-8 text files are a part of the
text. A note stands for each other file, and at most 20 are attached. An assistant gets PNG, JPEG, GIF and WebP as
images, sound as audio, and other files as embedded resources. For plain bytes that are no text, picture or PDF, the
model sees only the size."""

from __future__ import annotations

import base64
import contextlib
import json
import re
from dataclasses import dataclass

from ..._calls.payload import Value
from ...file import FILE_TYPE, File

# A model is shown at most so much of one result or error.
TEXT_CHARACTERS = 64 << 10
MOST_FILES = 20
NAME_CHARACTERS = 200
PICTURE_TYPES = frozenset({"image/gif", "image/jpeg", "image/png", "image/webp"})
# Anthropic's limit is the lowest: 5 MiB of base64.
PICTURE_BYTES = 15 << 18

_UNKNOWN_TYPE = "application/octet-stream"
_BINARY_PREFIXES = ("audio/", "video/", "application/pdf", *PICTURE_TYPES)


@dataclass(frozen=True)
class Shown:
    """A result for a model.

    Attributes:
        text: The result, in which a note stands for each binary file.
        files: The first ``MOST_FILES`` different binary files.
        has_only_notes: Whether the text says nothing that the files do not say.
    """

    text: str
    files: list[File]
    has_only_notes: bool = False


def is_picture(file: File) -> bool:
    """Whether all major providers accept the file as an image."""
    return file.media_type in PICTURE_TYPES and 0 < len(file.data) <= PICTURE_BYTES


def split(result: Value) -> Shown:
    """Text stays as it is, and other values become JSON."""
    writer = _Writer()
    return Shown(_bounded(writer.write(result)), writer.files)


def split_blocks(blocks: list[Value], structured: Value) -> Shown:
    """The same for an MCP tool's content blocks and its structured content, which may be None."""
    writer = _Writer()
    texts = [writer.write(_block_value(one)) for one in blocks]
    if structured is not None and not any(_is_json_of(text, structured) for text in texts):
        texts.append(writer.write(structured))
    return Shown(_bounded("\n".join(texts)), writer.files, texts == list(map(_note, writer.files)))


def result_text(result: Value) -> str:
    """A result for a reader that takes no files."""
    return split(result).text


def _bounded(text: str) -> str:
    cut = f"\n(cut: the whole text has {len(text)} characters)" if len(text) > TEXT_CHARACTERS else ""
    # JSON can carry half a surrogate pair, which a provider's client cannot encode.
    return text[:TEXT_CHARACTERS].encode(errors="replace").decode() + cut


def _is_json_of(text: str, value: Value) -> bool:
    try:
        return bool(json.loads(text) == value)
    except (ValueError, RecursionError):
        return False


def _block_value(block: Value) -> Value:
    return block.get("text", "") if isinstance(block, dict) and block.get("type") == "text" else block


def _detected_type(data: bytes) -> str | None:
    guessed = File(data).media_type
    return None if guessed == _UNKNOWN_TYPE else guessed


def _note(file: File, remark: str = "") -> str:
    return f"(file{f' {file.name!r}' if file.name else ''}: {file.media_type}, {len(file.data)} bytes{remark})"


class _Writer:
    """Writes values as text, and collects their files."""

    def __init__(self) -> None:
        self.files: list[File] = []

    def write(self, value: Value) -> str:
        if isinstance(value, bytes | File):
            return self._write_binary(value)
        if isinstance(value, str):
            return value
        text = json.dumps(value, ensure_ascii=False, default=self._write_binary)
        if not any(f'"{word}"' in text for word in ("mimeType", "blob", FILE_TYPE)):
            return text
        value = json.loads(text, object_hook=self._replace_encoded)
        return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)

    def _replace_encoded(self, fields: dict[str, Value]) -> Value:
        match fields:
            case {"type": "image" | "audio", "data": str(data), "mimeType": media_type}:
                name = ""
            case {"type": "resource", "resource": {"blob": str(data), "uri": str(name)} as resource}:
                media_type = resource.get("mimeType")
            case {"type": kind, "data": str(data), "name": str(name), "media_type": media_type} if kind == FILE_TYPE:
                pass
            case _:
                return fields
        try:
            decoded = base64.b64decode("".join(data.split()), validate=True)
        except ValueError:
            return "(a file whose base64 is malformed)"
        return self._write_file(decoded, name, str(media_type))

    def _write_binary(self, value: bytes | File) -> str:
        if isinstance(value, File):
            return self._write_file(value.data, value.name, value.media_type)
        if _detected_type(value):
            return self._write_file(value, "", "")
        try:
            return value.decode()
        except UnicodeDecodeError:
            return f"({len(value)} bytes of binary data)"

    def _write_file(self, data: bytes, name: str, stated_type: str) -> str:
        stated = re.match(r"[\w.+-]{1,100}/[\w.+-]{1,100}", stated_type.lower(), re.ASCII)
        # A provider refuses the whole conversation if a picture is of another type than the stated one.
        media_type = _detected_type(data) or (stated[0] if stated else _UNKNOWN_TYPE)
        file = File(data, _bounded(name[:NAME_CHARACTERS]), media_type)
        if not data:
            return _note(file)
        if not media_type.startswith(_BINARY_PREFIXES) and b"\0" not in data:
            with contextlib.suppress(UnicodeDecodeError):
                return f"{_note(file)}\n{data.decode()}"
        if file not in self.files:
            if len(self.files) == MOST_FILES:
                return _note(file, f", left out: the limit is {MOST_FILES} files")
            self.files.append(file)
        return _note(file)
