"""Reads a call's result within the gateway's memory, and writes values as bodies.

A result is JSON, and that of a handler that yields is the array of its parts. Bytes come as
``application/octet-stream``. With ``Accept: text/plain``, text comes without quotes, and parts of text are joined.
The header ``Posthouse-Call-Id`` has the id for ``posthouse queue call``.

A replica reads four results of over 256 KiB at a time for one user, and further ones wait."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable
from typing import Self

from ...._backend.frames import FORM_BYTES, FORM_JSON, FORM_TEXT
from ...._calls.payload import Encoded, Reader, Value
from ...._calls.port import Exchange
from ....errors import PosthouseError
from ....file import File, json_default
from ..problems import Problem
from .call_request import BYTES, JSON, TEXT, check_json

# A reader that holds more bytes requires one of its user's turns.
LARGE_BYTES = 256 << 10


class TurnReader(Reader):
    """A reader that waits for a turn. Its ``with`` block lasts until the client has been sent the result."""

    def __init__(self, exchange: Exchange, most: int, turns: asyncio.Semaphore, has_events: bool = False) -> None:
        super().__init__(exchange, most, has_events)
        self._turns = turns
        # The value is 0 while the reader has a turn.
        self._pause_bytes = LARGE_BYTES

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def release(self) -> None:
        if not self._pause_bytes:
            self._pause_bytes = LARGE_BYTES
            self._turns.release()

    def change(self) -> Awaitable[None]:
        # A stream that waits for its next part has passed the last one on.
        if not self.held + self._size:
            self.release()
        return self._wait_for_turn() if self._is_paused() else super().change()

    async def _wait_for_turn(self) -> None:
        await self._turns.acquire()
        self._pause_bytes = 0


class ResultReader(TurnReader):
    """Gives each part as ``Encoded``."""

    def poll(self, gathers: bool = False) -> Value:
        try:
            return super().poll(gathers)
        except PosthouseError as error:
            # The call's own errors come from `change`, so this one is about the result's size or form.
            if error.code != "too_large":
                raise Problem.of(error) from None
            detail = f"the skill has run, but its result has more than the gateway's limit of {self._most} bytes"
            raise Problem(502, "result_too_large", detail, call_id=self.exchange.call_id) from None

    def _decode(self, kind: int, data: bytes) -> Encoded:
        try:
            if kind == FORM_JSON:
                check_json(data.decode())
            elif kind == FORM_TEXT:
                data.decode()
        except ValueError as error:
            raise self._malformed(str(error)) from None
        return Encoded(kind, data)


def _as_file(value: object) -> dict[str, str]:
    return json_default(File(value) if isinstance(value, bytes) else value)


def dump(value: Value) -> bytes:
    """One line of strict JSON, in which bytes are a file and a number such as 1e999 is null."""
    try:
        text = json.dumps(value, ensure_ascii=False, allow_nan=False, default=_as_file)
    except ValueError:
        return dump(json.loads(json.dumps(value, default=_as_file), parse_constant=lambda _: None))
    return text.encode(errors="backslashreplace")


def part_json(part: Encoded) -> bytes:
    """One line. In valid JSON a line break is only spacing."""
    if part.kind == FORM_JSON:
        return part.data.translate(None, b"\r\n")
    return dump(part.data.decode() if part.kind == FORM_TEXT else part.data)


def result_body(result: Encoded | list[Encoded], prefers_text: bool) -> tuple[bytes, str]:
    """The body and its content type. A stream is a JSON array, unless its parts join to bytes or to preferred text."""
    parts = result if isinstance(result, list) else [result]
    kinds = {part.kind for part in parts}
    if kinds == {FORM_BYTES}:
        return b"".join(part.data for part in parts), BYTES
    if prefers_text and kinds <= {FORM_TEXT}:
        return b"".join(part.data for part in parts), f"{TEXT}; charset=utf-8"
    items = b",".join(map(part_json, parts))
    return (b"[%b]\n" if isinstance(result, list) else b"%b\n") % items, JSON
