"""Requests and results: bytes stay bytes, text stays text, and any other value travels as JSON."""

from __future__ import annotations

import asyncio
import inspect
import json
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any

from .._backend.frames import (
    EVENT_PIECE,
    EVENT_RESTART,
    FORM_BYTES,
    FORM_CONTINUED,
    FORM_JSON,
    FORM_KIND,
    FORM_STREAMED,
    FORM_TEXT,
)
from .._typing.json_values import to_json
from .._typing.read_back import RESULT
from ..errors import PosthouseError
from .port import PIECE_COST, WINDOW_BYTES, Exchange
from .threads import in_thread

# Bytes, text, or what JSON can hold.
Value = Any
END = object()
# The rest of a part has not arrived.
PENDING = object()
# Values of these types are no streams. Looking a type up here is much cheaper than asking the abstract classes.
PLAIN_TYPES = frozenset({bytes, str, dict, list, int, float, bool, type(None)})
# A producer that has made so many small parts in a row, each within this time, keeps the loop for that time.
_BURST_PARTS = 8
_TURN_SECONDS = 0.0002


def encode(value: Value, encoder: json.JSONEncoder = RESULT) -> tuple[int, bytes]:
    if type(value) is bytes:
        return FORM_BYTES, value
    if isinstance(value, (bytes, bytearray, memoryview)):
        return FORM_BYTES, bytes(value)
    if isinstance(value, str):
        return FORM_TEXT, value.encode()
    return FORM_JSON, to_json(value, encoder).encode()


def decode(kind: int, data: bytes) -> Value:
    return data.decode() if kind == FORM_TEXT else json.loads(data) if kind == FORM_JSON else data


class Reader:
    """Joins the pieces of a request or a result to its parts. Raises ``too_large`` beyond ``most`` bytes in memory."""

    def __init__(self, exchange: Exchange, most: float = float("inf")) -> None:
        self.exchange = exchange
        self._most = most
        self._has_all = False
        # Bytes that `gather` has read, and the kind and data of each part.
        self.held = 0
        self._parts: list[tuple[int, bytes]] = []
        self._is_streamed = False
        # The beginning of the next part, and its bytes.
        self._pieces: list[bytes] = []
        self._size = 0

    def poll(self, gathers: bool = False) -> Value:
        """The next part, ``END`` or ``PENDING``. More than 4 MiB of bytes come as several parts.

        With ``gathers``, parts are kept for ``value`` instead, whole and not yet decoded.
        """
        while not self._has_all:
            if not (event := self.exchange.poll()):
                return PENDING
            if event.code != EVENT_PIECE:
                if event.code == EVENT_RESTART:
                    self._pieces = []
                    self._parts = []
                    self._size = self.held = 0
                continue
            self._has_all = event.is_last
            self._is_streamed = event.form & FORM_STREAMED != 0
            if not (kind := event.form & FORM_KIND):
                continue
            data = event.data
            size = self._size + len(data)
            if self.held + size > self._most:
                raise PosthouseError(f"the request has more than {self._most} bytes", "too_large")
            if event.form & FORM_CONTINUED and (gathers or kind != FORM_BYTES or size < WINDOW_BYTES):
                self._pieces.append(data)
                self._size = size
                continue
            if self._pieces:
                data = b"".join([*self._pieces, data])
                self._pieces = []
                self._size = 0
            if not gathers:
                return decode(kind, data)
            self.held += size + 64
            self._parts.append((kind, data))
        return END

    async def next(self) -> Value:
        """The next part, or ``END``."""
        while (part := self.poll()) is PENDING:
            await self.exchange.change()
        return part

    async def gather(self) -> None:
        """Waits for all parts, and decodes none."""
        while self.poll(gathers=True) is PENDING:
            await self.exchange.change()

    def value(self, joins: bool = False) -> Value:
        """Follows ``gather``, once. Returns the one payload, or the list of a stream's parts.

        ``joins``: parts of bytes, or of text, become one.
        """
        gathered = self._parts
        self._parts = []
        if gathered and not self._is_streamed:
            return decode(*gathered[0])
        parts = [decode(*part) for part in gathered]
        for kind in (bytes, str) if joins else ():
            if all(isinstance(part, kind) for part in parts):
                return kind().join(parts)
        return parts

    async def whole(self) -> Value:
        await self.gather()
        return self.value()


async def send_parts(
    exchange: Exchange,
    parts: AsyncIterator[Value] | Iterator[Value],
    run_in_thread: Callable[[Callable[[], None]], Awaitable[None]] = in_thread,
    encoder: json.JSONEncoder = RESULT,
) -> None:
    """Sends a stream of parts, and its end. An iterator that may block runs in a thread."""
    loop = asyncio.get_running_loop()

    async def send(part: Value) -> bool:
        kind, data = encode(part, encoder)
        await exchange.send(kind | FORM_STREAMED, data, False)
        return not exchange.is_over

    def drain(blocking: Iterator[Value]) -> None:
        try:
            for part in blocking:
                if not asyncio.run_coroutine_threadsafe(send(part), loop).result():
                    break
        finally:
            # The generator's cleanup may block, too.
            if inspect.isgenerator(blocking):
                blocking.close()

    if isinstance(parts, Iterator):
        await run_in_thread(lambda: drain(parts))
    else:
        try:
            await _send_async_parts(exchange, parts, encoder)
        finally:
            if inspect.isasyncgen(parts):
                await parts.aclose()
    await exchange.send(FORM_STREAMED, b"", True)


async def _send_async_parts(exchange: Exchange, parts: AsyncIterator[Value], encoder: json.JSONEncoder) -> None:
    quick_parts = 0
    asked_at = turn_began = time.monotonic()
    async for part in parts:
        kind, data = encode(part, encoder)
        if not exchange.try_send(kind | FORM_STREAMED, data, False):
            await exchange.send(kind | FORM_STREAMED, data, False)
        if exchange.is_over:
            break
        now = time.monotonic()
        quick_parts = quick_parts + 1 if now - asked_at < _TURN_SECONDS and len(data) < PIECE_COST else 0
        asked_at = now
        # A producer that never waits must not hold its parts back, nor starve other calls.
        if quick_parts < _BURST_PARTS or now - turn_began >= _TURN_SECONDS:
            await asyncio.sleep(0)
            asked_at = turn_began = time.monotonic()
