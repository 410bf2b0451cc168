"""Responses that last: server-sent events, and the watch for a client that leaves."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Mapping

from starlette.datastructures import Headers
from starlette.types import Receive, Scope, Send

MEDIA_TYPE = "text/event-stream"
# Proxies close a response that is silent for a minute, and some do so sooner.
KEEP_ALIVE_SECONDS = 15.0
CHUNK_BYTES = 256 << 10
# A request's scope has True under this key if its response only listens. The guard closes it when its token expires.
ONLY_LISTENS = "posthouse.only_listens"

_HEADERS = {
    # Without the charset, `requests` reads ISO-8859-1, in which a byte of many letters ends a line.
    "Content-Type": f"{MEDIA_TYPE}; charset=utf-8",
    "Cache-Control": "no-store, no-transform",
    "X-Accel-Buffering": "no",
}
# `str.splitlines` ends a line at these characters too, and so does httpx.
_LINE_END_ESCAPES = {one.encode(): b"\\u%04x" % ord(one) for one in "\v\f\x1c\x1d\x1e\x85\u2028\u2029"}


def event(data: bytes | str, name: str = "", id: str = "") -> bytes:
    """Writes one event. The name and the id have no line break."""
    lines = (data.encode() if isinstance(data, str) else data).splitlines() or [b""]
    head = f"event: {name}\n" if name else ""
    # The id comes last, so a script that resumes at the last id of a cut stream has that event's data.
    tail = f"id: {id}\n\n" if id else "\n"
    return b"".join([head.encode(), b"data: ", b"\ndata: ".join(lines), b"\n", tail.encode()])


def _escape_line_ends(events: bytes) -> bytes:
    """The data of every event is JSON, which can have these characters only in its strings."""
    for character, escape in _LINE_END_ESCAPES.items():
        events = events.replace(character, escape)
    return events


async def disconnection(receive: Receive) -> None:
    """Returns when the client has left. The rest of the request's body is dropped."""
    while (await receive())["type"] != "http.disconnect":
        continue


async def send_body(send: Send, body: bytes, *, is_last: bool) -> None:
    """Sends in chunks, as the server would otherwise buffer all of a large body for a slow client."""
    for start in range(0, len(body) or 1, CHUNK_BYTES):
        end = start + CHUNK_BYTES
        await send({"type": "http.response.body", "body": body[start:end], "more_body": end < len(body) or not is_last})


class EventStream:
    """A response that ends with its events, when its client leaves, or between two events once ``ends_at`` is set.

    A client can resume a stream that has ``ends_at``. It only listens, unless its request ``starts_work``."""

    def __init__(
        self,
        events: AsyncGenerator[bytes, None],
        ends_at: asyncio.Event | None = None,
        headers: Mapping[str, str] | None = None,
        starts_work: bool = False,
    ) -> None:
        self._events = events
        self._only_listens = ends_at is not None and not starts_work
        self._ends_at = ends_at or asyncio.Event()
        self._headers = Headers({**_HEADERS, **(headers or {})})
        # The lock is held while an event is half written.
        self._writing = asyncio.Lock()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        scope[ONLY_LISTENS] = self._only_listens
        await send({"type": "http.response.start", "status": 200, "headers": self._headers.raw})
        if scope["method"] != "HEAD":
            await self._stream(receive, send)
        await send_body(send, b"", is_last=True)

    async def _stream(self, receive: Receive, send: Send) -> None:
        tasks = [
            asyncio.create_task(one) for one in (self._write(send), self._keep_alive(send), disconnection(receive))
        ]
        try:
            ended, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        for task in ended:
            task.result()

    async def _write(self, send: Send) -> None:
        async with contextlib.aclosing(self._events) as events:
            async for data in events:
                async with self._writing:
                    await send_body(send, _escape_line_ends(data), is_last=False)
                # An idle stream must not hold its last event in memory.
                del data

    async def _keep_alive(self, send: Send) -> None:
        while not self._ends_at.is_set():
            try:
                async with asyncio.timeout(KEEP_ALIVE_SECONDS):
                    await self._ends_at.wait()
            except TimeoutError:
                async with self._writing:
                    await send_body(send, b": keep-alive\n\n", is_last=False)
        # The lock is never released, so no further event begins.
        await self._writing.acquire()
