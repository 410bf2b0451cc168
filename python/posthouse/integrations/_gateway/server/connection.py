"""One client's connection, with the limits on time and size that uvicorn lacks.

The server speaks HTTP/1.1, ignores ``Upgrade``, and answers only the first of pipelined requests. A request's URL
and headers must arrive within 10 s, or it gets 408 ``request_timeout``. Beyond 32 KiB or 200 headers, it gets 431
``headers_too_large``. A connection is closed after 10 s in a TLS handshake, after 75 s without a request, or after
30 s with a full send buffer."""

# Each request is parsed twice. A subclass of uvicorn's protocol would parse once, but would require one release of it.

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import enum
import http
import json
import socket
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import cast

import httptools

# The request line and the headers. Tokens of some issuers have more than 10 KiB.
HEAD_BYTES = 32 << 10
HEADER_COUNT = 200


@dataclass
class Timeouts:
    handshake_seconds: float = 10
    head_seconds: float = 10
    # Most load balancers close idle connections after 60 s, and must be the first to do so.
    idle_seconds: float = 75
    stall_seconds: float = 30


class Phase(enum.Enum):
    HANDSHAKE = enum.auto()
    HEAD = enum.auto()
    REQUEST = enum.auto()
    IDLE = enum.auto()
    CLOSING = enum.auto()


class _StopParsing(Exception):
    """An exception is the only way for a callback to stop the parser."""


class Connection(asyncio.Protocol):
    """Parses the client's bytes, and passes one plain request at a time to uvicorn's protocol, which ``start`` makes.

    The connection is in ``waiting``, oldest first, while it has no request and may make way for a new one."""

    def __init__(
        self,
        accepted: socket.socket,
        start: Callable[[Connection], asyncio.Protocol],
        connections: set[Connection],
        waiting: dict[Connection, None],
    ) -> None:
        # Once this is set, the connection closes after the current response.
        self.is_ignoring_input: bool = False
        self.has_response_started: bool = False
        self._socket = accepted
        self._start = start
        self._connections = connections
        self._waiting = waiting
        self._stalled_since: float | None = None
        # The bytes since the parser last delivered a head or a part of a body. The parser may be storing all of them.
        self._pending_bytes = 0
        # What uvicorn gets if the rest of the current read is valid too.
        self._checked: list[bytes] = []
        connections.add(self)
        self._enter(Phase.HANDSHAKE)

    def _enter(self, phase: Phase) -> None:
        self._phase = phase
        self._since = time.monotonic()
        self._waiting.pop(self, None)
        if phase is not Phase.REQUEST and self in self._connections:
            self._waiting[self] = None

    def abort(self) -> None:
        """Disconnects in any phase. The transport notices, and closes the socket."""
        self._shut_down(socket.SHUT_RDWR)
        self._forget()

    def _forget(self) -> None:
        self.is_ignoring_input = True
        self._connections.discard(self)
        self._waiting.pop(self, None)

    def _shut_down(self, directions: int) -> None:
        with contextlib.suppress(OSError):
            self._socket.shutdown(directions)

    def enforce(self, timeouts: Timeouts, now: float) -> None:
        """Closes the connection if the client is late. A periodic call costs less than timers for each request."""
        age = now - self._since
        if self._phase is Phase.HANDSHAKE:
            if age > timeouts.handshake_seconds:
                self.abort()
        elif self._stalled_since is not None:
            if now - self._stalled_since > timeouts.stall_seconds:
                self.abort()
        elif self._phase is Phase.CLOSING:
            if age > timeouts.stall_seconds:
                self.abort()
        elif self._transport.is_closing():
            # TLS would wait for the client's close_notify, which a client's pool of idle connections never sends.
            self._shut_down(socket.SHUT_RD)
            self._enter(Phase.CLOSING)
        elif self._phase is Phase.HEAD and age > timeouts.head_seconds:
            self._refuse(408, "request_timeout", f"the headers have not arrived within {timeouts.head_seconds:g} s")
        elif self._phase is Phase.IDLE and age > timeouts.idle_seconds:
            self._transport.close()

    def end_response(self) -> None:
        self._enter(Phase.IDLE)
        if self.is_ignoring_input:
            self._close()

    def _refuse(self, status: int, code: str, detail: str) -> None:
        if self.is_ignoring_input:
            return
        self.is_ignoring_input = True
        if not self.has_response_started:
            title = http.HTTPStatus(status).phrase
            body = json.dumps({"title": title, "status": status, "code": code, "detail": detail})
            headers = f"content-type: application/problem+json\r\ncontent-length: {len(body)}\r\nconnection: close"
            self._transport.write(f"HTTP/1.1 {status} {title}\r\n{headers}\r\n\r\n{body}".encode())
        self._close()

    def _close(self) -> None:
        # uvicorn must write nothing more. Before 0.59 it leaves a timer running if it is told of an error.
        self._uvicorn.connection_lost(None)
        self._uvicorn: asyncio.Protocol = asyncio.Protocol()
        self._transport.close()

    def _refuse_large_head(self) -> None:
        detail = f"a request may have {HEADER_COUNT} headers, and {HEAD_BYTES} bytes of URL and headers"
        self._refuse(431, "headers_too_large", detail)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._uvicorn = self._start(self)
        self._uvicorn.connection_made(transport)
        # With these marks, writing is paused for as long as the transport has bytes left to send.
        self._transport.set_write_buffer_limits(high=1, low=0)
        self._start_parser()
        self._enter(Phase.IDLE)

    def connection_lost(self, exc: Exception | None) -> None:
        self._forget()
        if self._phase is not Phase.HANDSHAKE:
            self._close()
            # The parser refers to this object, and the cycle would keep the transport's buffers.
            del self._parser

    def pause_writing(self) -> None:
        self._uvicorn.pause_writing()
        self._stalled_since = time.monotonic()

    def resume_writing(self) -> None:
        self._uvicorn.resume_writing()
        self._stalled_since = None

    def data_received(self, data: bytes) -> None:
        while data and not self.is_ignoring_input:
            self._pending_bytes += len(data)
            try:
                self._parser.feed_data(data)
                break
            except httptools.HttpParserUpgrade as upgrade:
                data = self._decline_upgrade() + data[upgrade.args[0] :]
            except httptools.HttpParserError:
                self._refuse(400, "bad_request", "the request is not valid HTTP/1.1")
        if self._pending_bytes > HEAD_BYTES:
            self._refuse_large_head()
        if self._checked:
            # A request must not inherit the context of another user's request on a proxy's connection.
            contextvars.Context().run(self._uvicorn.data_received, b"".join(self._checked))
            self._checked.clear()

    def _start_parser(self) -> None:
        self._parser = httptools.HttpRequestParser(self)
        self._parser.set_dangerous_leniencies(lenient_data_after_close=True)

    def _decline_upgrade(self) -> bytes:
        """Starts a new parser, and returns the request's head without its ``Upgrade``.

        Java's client offers h2c with every request, and httptools drops the body of such a request."""
        headers = [header for header in self._headers if header[0].lower() != b"upgrade"]
        if len(headers) == len(self._headers):
            self._refuse(400, "bad_request", "the gateway is not a proxy, and speaks only HTTP/1.1")
        head = self._head(headers)
        self._start_parser()
        return head

    def _head(self, headers: list[tuple[bytes, bytes]]) -> bytes:
        line = b"%s %s HTTP/%s\r\n" % (self._parser.get_method(), self._url, self._parser.get_http_version().encode())
        return b"".join([line, *(b"%s: %s\r\n" % header for header in headers), b"\r\n"])

    def on_message_begin(self) -> None:
        if self._phase is Phase.REQUEST:
            # uvicorn queues pipelined requests without a bound, and tells only the last one of a disconnect.
            # A client repeats the requests that a closed connection has left unanswered (RFC 9112 section 9.3.2).
            self.is_ignoring_input = True
            raise _StopParsing
        self._url = b""
        self._headers: list[tuple[bytes, bytes]] = []
        self._is_chunked = False
        self.has_response_started = False
        self._enter(Phase.HEAD)

    def on_url(self, url: bytes) -> None:
        self._url += url

    def on_header(self, name: bytes, value: bytes) -> None:
        # uvicorn would add a body's trailers to the headers, past the checks of a proxy.
        if self._phase is Phase.HEAD and len(self._headers) <= HEADER_COUNT:
            self._headers.append((name, value.rstrip(b" \t")))

    def on_headers_complete(self) -> None:
        size = len(self._url) + sum(len(name) + len(value) for name, value in self._headers)
        if size > HEAD_BYTES or len(self._headers) > HEADER_COUNT:
            self._refuse_large_head()
            raise _StopParsing
        self._pending_bytes = 0
        if not self._parser.should_upgrade():
            # This raises for a URL that uvicorn would refuse without a problem document.
            httptools.parse_url(self._url).path.decode("ascii")
            self._checked.append(self._head(self._headers))
            self._enter(Phase.REQUEST)

    def on_chunk_header(self) -> None:
        self._is_chunked = True

    def on_body(self, body: bytes) -> None:
        self._pending_bytes = 0
        self._checked.append(b"%x\r\n%s\r\n" % (len(body), body) if self._is_chunked else body)

    def on_message_complete(self) -> None:
        if self._is_chunked:
            self._checked.append(b"0\r\n\r\n")
