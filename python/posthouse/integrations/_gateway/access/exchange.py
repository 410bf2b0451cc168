"""One request and its response, as they pass the guard."""

from __future__ import annotations

import asyncio
import contextlib

from starlette.requests import ClientDisconnect
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ..problems import Problem
from .budgets import Budgets, Usage

# This much of each body is not counted, so that answers and cancellations pass when the memory is full.
UNCOUNTED_BYTES = 8 << 10
# A refused body is discarded for this long. Many clients read no response until they have sent it all.
DISCARD_SECONDS = 2.0
_CREDENTIALS = frozenset((b"authorization", b"proxy-authorization", b"cookie"))


def _too_large(most_bytes: int) -> Problem:
    return Problem(413, "too_large", f"the request's body has more than {most_bytes} bytes")


class Exchange:
    def __init__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Removes the client's credentials from the scope."""
        self.scope = scope
        self._receive = receive
        self._send = send
        # Repeated headers are joined (RFC 9110 section 5.3), so two tokens, hosts or origins match nothing.
        self.headers: dict[bytes, bytes] = {}
        for name, value in scope["headers"]:
            self.headers[name] = self.headers[name] + b", " + value if name in self.headers else value
        scope["headers"] = [header for header in scope["headers"] if header[0] not in _CREDENTIALS]
        self.reserved_bytes = 0
        # The guard has cancelled the request, and the front's further output is dropped.
        self.is_revoked = False
        self._body: bytes | None = None
        self._has_unread_body = (
            b"transfer-encoding" in self.headers or self.headers.get(b"content-length", b"0") != b"0"
        )
        self._awaits_continue = b"expect" in self.headers
        self._response_start: Message | None = None
        self._is_complete = False

    async def read_body(self, most_bytes: int, seconds: float, budgets: Budgets, usage: Usage) -> None:
        """Reads the whole body, so that no front acts on a part of it or turns a limit into another error."""
        if self.headers.get(b"content-encoding", b"").lower() not in (b"", b"identity"):
            detail = "a body with a Content-Encoding is not supported"
            raise Problem(415, "bad_request", detail, headers={"Accept-Encoding": "identity"})
        with contextlib.suppress(ValueError):
            if int(self.headers.get(b"content-length", b"0")) > most_bytes:
                raise _too_large(most_bytes)
        self._awaits_continue = False
        self._has_unread_body = True
        body = bytearray()
        try:
            async with asyncio.timeout(seconds):
                while self._has_unread_body:
                    body += await self._next_chunk()
                    if len(body) > most_bytes:
                        raise _too_large(most_bytes)
                    if (count := len(body) - UNCOUNTED_BYTES - self.reserved_bytes) > 0:
                        budgets.reserve(usage, count)
                        self.reserved_bytes += count
            self._body = bytes(body)
        except TimeoutError:
            raise Problem(408, "timeout", f"the request's body did not arrive within {seconds} s") from None
        finally:
            # A refusal's traceback would keep these bytes after their reservation has ended.
            body.clear()

    async def _next_chunk(self) -> bytes:
        message = await self._receive()
        if message["type"] != "http.request":
            raise ClientDisconnect
        self._has_unread_body = message.get("more_body", False)
        return bytes(message.get("body", b""))

    async def receive(self) -> Message:
        if self._body is None:
            return await self._receive()
        message = {"type": "http.request", "body": self._body, "more_body": False}
        self._body = None
        return message

    async def send(self, message: Message) -> None:
        if self.is_revoked:
            return
        await self._send(message)
        if message["type"] == "http.response.start":
            self._response_start = message
        else:
            self._is_complete = not message.get("more_body", False)

    async def finish(self, response: ASGIApp) -> None:
        """Sends the guard's own response, unless a front has begun one."""
        if self._response_start is None:
            await self._discard_body()
            await response(self.scope, self._receive, self._send_closing if self._has_unread_body else self._send)
            return
        # A client resumes an event stream that ends. Any other response breaks off, lest a part pass for the whole.
        kind = dict(self._response_start.get("headers", ())).get(b"content-type", b"")
        if not self._is_complete and kind.startswith(b"text/event-stream"):
            await self._send({"type": "http.response.body"})

    async def _discard_body(self) -> None:
        with contextlib.suppress(TimeoutError, ClientDisconnect):
            async with asyncio.timeout(DISCARD_SECONDS):
                while self._has_unread_body and not self._awaits_continue:
                    await self._next_chunk()

    async def _send_closing(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            message = {**message, "headers": [*message["headers"], (b"connection", b"close")]}
        await self._send(message)
