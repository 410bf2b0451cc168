"""One client's connection: uvicorn's HTTP/1.1, with the limits on time and size that uvicorn lacks."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import http
import json
import socket
import time
from dataclasses import dataclass

import httptools
from uvicorn import Config
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
from uvicorn.server import ServerState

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


class Connection(HttpToolsProtocol):  # type: ignore[misc]
    """The connection is in ``waiting``, oldest first, while it has no request and may make way for a new one."""

    def __init__(
        self, config: Config, state: ServerState, accepted: socket.socket, waiting: dict[Connection, None]
    ) -> None:
        super().__init__(config, state, {})
        self._socket = accepted
        self._waiting = waiting
        self._stalled_since: float | None = None
        # The bytes since the parser last delivered a head or a part of a body. The parser may be storing all of them.
        self._pending_bytes = 0
        self._is_ignoring_input = False
        self.connections.add(self)
        self._enter(Phase.HANDSHAKE)

    def _enter(self, phase: Phase) -> None:
        self._phase = phase
        self._since = time.monotonic()
        self._waiting.pop(self, None)
        if phase is not Phase.REQUEST and self in self.connections:
            self._waiting[self] = None

    def abort(self) -> None:
        """Disconnects in any phase. The transport notices, and closes the socket."""
        self._is_ignoring_input = True
        self._shut_down(socket.SHUT_RDWR)
        self.connections.discard(self)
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
        elif self.transport.is_closing():
            # TLS would wait for the client's close_notify, which a client's pool of idle connections never sends.
            self._shut_down(socket.SHUT_RD)
            self._enter(Phase.CLOSING)
        elif self._phase is Phase.HEAD and age > timeouts.head_seconds:
            self._refuse(408, "request_timeout", f"the headers have not arrived within {timeouts.head_seconds:g} s")
        elif self._phase is Phase.IDLE and age > timeouts.idle_seconds:
            self.transport.close()

    def _refuse(self, status: int, code: str, detail: str) -> None:
        if self._is_ignoring_input:
            return
        self._is_ignoring_input = True
        if self._phase is Phase.HEAD or self.cycle is None or not self.cycle.response_started:
            title = http.HTTPStatus(status).phrase
            body = json.dumps({"title": title, "status": status, "code": code, "detail": detail})
            headers = f"content-type: application/problem+json\r\ncontent-length: {len(body)}\r\nconnection: close"
            self.transport.write(f"HTTP/1.1 {status} {title}\r\n{headers}\r\n\r\n{body}".encode())
        if self.cycle:
            self.cycle.disconnected = True
        self.transport.close()

    def _refuse_large_head(self) -> None:
        detail = f"a request may have {HEADER_COUNT} headers, and {HEAD_BYTES} bytes of URL and headers"
        self._refuse(431, "headers_too_large", detail)

    def connection_made(self, transport: asyncio.Transport) -> None:
        super().connection_made(transport)
        # With these marks, writing is paused for as long as the transport has bytes left to send.
        transport.set_write_buffer_limits(high=1, low=0)
        self._enter(Phase.IDLE)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._waiting.pop(self, None)

    def pause_writing(self) -> None:
        super().pause_writing()
        self._stalled_since = time.monotonic()

    def resume_writing(self) -> None:
        super().resume_writing()
        self._stalled_since = None

    def data_received(self, data: bytes) -> None:
        while data and not self._is_ignoring_input:
            self._pending_bytes += len(data)
            try:
                self.parser.feed_data(data)
                break
            except httptools.HttpParserUpgrade as upgrade:
                data = self._decline_upgrade() + data[upgrade.args[0] :]
            except httptools.HttpParserError:
                self._refuse(400, "bad_request", "the request is not valid HTTP/1.1")
        if self._pending_bytes > HEAD_BYTES:
            self._refuse_large_head()

    def _decline_upgrade(self) -> bytes:
        """Starts a new parser, and returns the request's head without its ``Upgrade``.

        Java's client offers h2c with every request, and httptools drops the body of such a request."""
        headers = [b"%s: %s\r\n" % header for header in self.headers if header[0] != b"upgrade"]
        if len(headers) == len(self.headers):
            self._refuse(400, "bad_request", "the gateway is not a proxy, and speaks only HTTP/1.1")
        line = b"%s %s HTTP/%s\r\n" % (self.parser.get_method(), self.url, self.parser.get_http_version().encode())
        self.parser: httptools.HttpRequestParser = httptools.HttpRequestParser(self)
        return b"".join([line, *headers, b"\r\n"])

    def on_message_begin(self) -> None:
        if self._phase is Phase.REQUEST:
            # uvicorn queues pipelined requests without a bound, and tells only the last one of a disconnect.
            # A client repeats the requests that a closed connection has left unanswered (RFC 9112 section 9.3.2).
            self.cycle.keep_alive = False
            self._is_ignoring_input = True
            raise _StopParsing
        super().on_message_begin()
        self._enter(Phase.HEAD)

    def on_header(self, name: bytes, value: bytes) -> None:
        # uvicorn would add a body's trailers to the headers, past the checks of a proxy.
        if self._phase is not Phase.HEAD:
            return
        if len(self.headers) == HEADER_COUNT:
            self._refuse_large_head()
            raise _StopParsing
        super().on_header(name, value)

    def on_headers_complete(self) -> None:
        if len(self.url) + sum(len(name) + len(value) for name, value in self.headers) > HEAD_BYTES:
            self._refuse_large_head()
            raise _StopParsing
        self._pending_bytes = 0
        if not self.parser.should_upgrade():
            super().on_headers_complete()
            self._enter(Phase.REQUEST)

    def on_body(self, body: bytes) -> None:
        self._pending_bytes = 0
        super().on_body(body)

    def on_message_complete(self) -> None:
        if self._phase is Phase.REQUEST:
            super().on_message_complete()

    def on_response_complete(self) -> None:
        self._enter(Phase.IDLE)
        if not self.transport.is_closing():
            self.flow.resume_reading()
