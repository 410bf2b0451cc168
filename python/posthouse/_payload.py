"""Requests and results: bytes stay bytes, text stays text, and any other value travels as JSON."""

from __future__ import annotations

import asyncio
import inspect
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any

from ._frames import (
    EVENT_PIECE,
    EVENT_RESTART,
    FORM_BYTES,
    FORM_CONTINUED,
    FORM_JSON,
    FORM_KIND,
    FORM_STREAMED,
    FORM_TEXT,
)
from ._json_values import to_json
from ._port import WINDOW_BYTES, Exchange
from ._threads import in_thread
from .errors import PosthouseError

# Bytes, text, or what JSON can hold.
Value = Any
END = object()
# Values of these types are no streams. Looking a type up here is much cheaper than asking the abstract classes.
PLAIN_TYPES = frozenset({bytes, str, dict, list, int, float, bool, type(None)})


def encode(value: Value) -> tuple[int, bytes]:
    if isinstance(value, (bytes, bytearray, memoryview)):
        return FORM_BYTES, bytes(value)
    if isinstance(value, str):
        return FORM_TEXT, value.encode()
    return FORM_JSON, to_json(value).encode()


def decode(kind: int, data: bytes) -> Value:
    return data.decode() if kind == FORM_TEXT else json.loads(data) if kind == FORM_JSON else data


class Reader:
    """Joins the pieces of a request or a result to its parts. Raises ``too_large`` beyond ``most`` bytes in memory."""

    def __init__(self, exchange: Exchange, most: float = float("inf")) -> None:
        self.exchange = exchange
        self._most = most
        self._has_all = False
        # Bytes that `whole` has read.
        self.held = 0
        self._parts: list[Value] = []
        self._is_streamed = False

    async def next(self, splits: bool = True) -> Value:
        """The next part, or ``END``. ``splits``: more than 4 MiB of bytes come as several parts."""
        pieces: list[bytes] = []
        size = 0
        while not self._has_all:
            event = await self.exchange.next()
            if event.code == EVENT_RESTART:
                pieces = []
                size = 0
                self.held = 0
                self._parts = []
            if event.code != EVENT_PIECE:
                continue
            self._has_all = event.is_last
            self._is_streamed = bool(event.form & FORM_STREAMED)
            if not (kind := event.form & FORM_KIND):
                continue
            pieces.append(event.data)
            size += len(event.data)
            if self.held + size > self._most:
                raise PosthouseError(f"the request has more than {self._most} bytes", "too_large")
            if not event.form & FORM_CONTINUED or (splits and kind == FORM_BYTES and size >= WINDOW_BYTES):
                self.held += 0 if splits else size + 64
                return decode(kind, b"".join(pieces))
        return END

    async def whole(self, joins: bool = False) -> Value:
        """The one payload, or the list of a stream's parts. ``joins``: parts of bytes, or of text, become one."""
        while not self._has_all and (part := await self.next(splits=False)) is not END:
            self._parts.append(part)
        if self._parts and not self._is_streamed:
            return self._parts[0]
        for kind in (bytes, str) if joins else ():
            if all(isinstance(part, kind) for part in self._parts):
                return kind().join(self._parts)
        return self._parts


async def send_parts(
    exchange: Exchange,
    parts: AsyncIterator[Value] | Iterator[Value],
    run_in_thread: Callable[[Callable[[], None]], Awaitable[None]] = in_thread,
) -> None:
    """Sends a stream of parts, and its end. An iterator that may block runs in a thread."""
    loop = asyncio.get_running_loop()

    async def send(part: Value) -> bool:
        kind, data = encode(part)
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
            async for part in parts:
                kind, data = encode(part)
                await exchange.send(kind | FORM_STREAMED, data, False)
                if exchange.is_over:
                    break
                # A producer that never waits must not hold its parts back, nor starve other calls.
                await asyncio.sleep(0)
        finally:
            if inspect.isasyncgen(parts):
                await parts.aclose()
    await exchange.send(FORM_STREAMED, b"", True)
