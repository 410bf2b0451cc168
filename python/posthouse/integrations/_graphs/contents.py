"""Files and messages in LangChain's forms."""

from __future__ import annotations

import base64
from collections.abc import Iterable
from typing import Any

from langchain_core.messages import AIMessage, BaseMessage, HumanMessage

from ..._calls.payload import Value
from ...file import File
from .._toolkit.chat import Message, base64_of

MEDIA = frozenset({"image", "audio", "video", "file"})


def blocks_of(parts: Iterable[str | File]) -> list[dict[str, Any]]:
    return [{"type": "text", "text": one} if isinstance(one, str) else _block(one) for one in parts]


def _block(file: File) -> dict[str, Any]:
    kind = file.media_type.partition("/")[0]
    block = {"type": kind, "base64": base64_of(file), "mime_type": file.media_type}
    return block if kind in MEDIA else {**block, "type": "file", "extras": {"filename": file.name or "file"}}


def part_of(block: dict[str, Any]) -> Value:
    """Text or a file. A block that only refers to its data stays as it is."""
    if block["type"] == "text":
        return block["text"]
    if not block.get("base64"):
        return block
    name = block.get("filename") or block.get("extras", {}).get("filename") or ""
    return File(base64.b64decode(block["base64"]), name, block.get("mime_type") or "application/octet-stream")


def as_message(message: Message, name: str) -> BaseMessage:
    kind = HumanMessage if message.is_user else AIMessage
    return kind(blocks_of(message.parts) if message.has_files else message.text, id=name)
