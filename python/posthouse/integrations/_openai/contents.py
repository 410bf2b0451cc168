"""Files, messages and conversations in the forms of the OpenAI Agents SDK."""

from __future__ import annotations

import base64
import re

import agents

from ..._calls.payload import Value
from ...file import File
from .._toolkit.chat import Message, base64_of
from .._toolkit.results import Shown
from .._toolkit.served_run import digest

_DATA_URL = re.compile(r"data:([^,]+);base64,(.*)", re.DOTALL)


class SessionHistory:
    def __init__(self, session: agents.Session) -> None:
        self._session = session

    async def revision(self) -> str:
        return digest(await self._session.get_items())

    async def store(self, turn: Value) -> None:
        await self._session.add_items(turn)


def as_item(message: Message) -> dict[str, Value]:
    content = [_input_part(one) for one in message.parts] if message.has_files else message.text
    return {"role": "user" if message.is_user else "assistant", "content": content}


def _input_part(part: str | File) -> dict[str, str]:
    if isinstance(part, str):
        return {"type": "input_text", "text": part}
    if part.is_image:
        return {"type": "input_image", "image_url": _url(part), "detail": "auto"}
    return {"type": "input_file", "file_data": _url(part), "filename": part.name or "file"}


def tool_output(shown: Shown) -> Value:
    files = [
        agents.ToolOutputImage(image_url=_url(one))
        if one.is_image
        else agents.ToolOutputFileContent(file_data=_url(one), filename=one.name or "file")
        for one in shown.files
    ]
    return [agents.ToolOutputText(text=shown.text), *files] if files else shown.text


def _url(file: File) -> str:
    return f"data:{file.media_type};base64,{base64_of(file)}"


def with_files(output: Value) -> Value:
    """The output of a tool that has ended the run."""
    if isinstance(output, list):
        return [with_files(one) for one in output]
    if isinstance(output, agents.ToolOutputImage) and (found := _DATA_URL.match(output.image_url or "")):
        return File(base64.b64decode(found[2]), "", found[1])
    if isinstance(output, agents.ToolOutputFileContent) and (found := _DATA_URL.match(output.file_data or "")):
        return File(base64.b64decode(found[2]), output.filename or "", found[1])
    return output


def pictures_of(response: agents.ModelResponse) -> list[File]:
    return [
        File(base64.b64decode(one.result), "", f"image/{getattr(one, 'output_format', None) or 'png'}")
        for one in response.output
        if one.type == "image_generation_call" and one.result
    ]
