"""The server accepts connections itself, as uvicorn neither counts nor limits those in a TLS handshake."""

from __future__ import annotations

import asyncio
import contextlib
import email.utils
import logging
import socket
import time
from typing import NoReturn

import uvicorn
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from . import heap, sockets
from .certificate import Certificate
from .connection import Connection, Timeouts

TICK_SECONDS = 0.5
# The connections that are accepted before other tasks get their turn.
ACCEPT_BATCH = 16
# The time for TCP handshakes that have begun before the listener closes.
ROUND_TRIP_SECONDS = 0.25
# The time for cancelled requests to answer.
CANCEL_SECONDS = 2
# A large body is written in parts, so that a slow reader can be told from a stalled one.
PART_BYTES = 64 << 10

_CLOSE = (b"connection", b"close")
_log = logging.getLogger("posthouse.gateway")


class HttpServer:
    def __init__(
        self, app: ASGIApp, listener: socket.socket, certificate: Certificate | None, max_connections: int
    ) -> None:
        """Starts to serve."""
        self.timeouts: Timeouts = Timeouts()
        self._app = app
        self._listener = listener
        self._certificate = certificate
        self._max_connections = max_connections
        self._config = uvicorn.Config(
            self._respond,
            interface="asgi3",
            http="httptools",
            ws="none",
            lifespan="off",
            log_config=None,
            log_level="error",
            access_log=False,
            proxy_headers=False,
            # The connection's own timeouts come first.
            timeout_keep_alive=3600,
        )
        self._config.load()
        self._uvicorn = uvicorn.Server(self._config)
        self._is_draining = False
        self._connections: set[Connection] = set()
        self._requests: set[asyncio.Task[object]] = set()
        self._waiting: dict[Connection, None] = {}
        self._tasks: set[asyncio.Task[None]] = {asyncio.create_task(self._tick())}
        self._tasks.add(asyncio.create_task(heap.keep_trimmed()))
        self._accepting = asyncio.create_task(self._accept())
        if certificate:
            self._tasks.add(asyncio.create_task(certificate.follow()))

    def _start_protocol(self, connection: Connection) -> asyncio.Protocol:
        """Calls the protocol's class as uvicorn does. Each request gets ``app_state`` as its scope's ``state``."""
        protocol: asyncio.Protocol = self._config.http_protocol_class(
            config=self._config, server_state=self._uvicorn.server_state, app_state={"connection": connection}
        )
        return protocol

    async def _respond(self, scope: Scope, receive: Receive, send: Send) -> None:
        connection: Connection = scope["state"].pop("connection")

        async def send_head(message: Message) -> None:
            headers = [*message.get("headers", ()), (b"date", email.utils.formatdate(usegmt=True).encode())]
            if (self._is_draining or connection.is_ignoring_input) and _CLOSE not in headers:
                headers.append(_CLOSE)
            connection.has_response_started = True
            await send({**message, "headers": headers})

        async def send_body(message: Message) -> None:
            body = message.get("body", b"")
            start = 0
            while len(body) - start > PART_BYTES:
                await send({**message, "body": body[start : start + PART_BYTES], "more_body": True})
                start += PART_BYTES
                # The transport reports a lost connection only in the loop's next turn.
                await asyncio.sleep(0)
            await send({**message, "body": body[start:]} if start else message)
            if not message.get("more_body"):
                connection.end_response()

        if task := asyncio.current_task():
            self._requests.add(task)
            task.add_done_callback(self._requests.discard)
        await self._app(scope, receive, lambda sent: send_head(sent) if "status" in sent else send_body(sent))

    async def _tick(self) -> NoReturn:
        while True:
            self._enforce_timeouts()
            await asyncio.sleep(TICK_SECONDS)

    def _enforce_timeouts(self) -> None:
        now = time.monotonic()
        for connection in list(self._connections):
            connection.enforce(self.timeouts, now)

    async def _accept(self) -> NoReturn:
        loop = asyncio.get_running_loop()
        while True:
            try:
                for _ in range(ACCEPT_BATCH):
                    accepted, _ = await loop.sock_accept(self._listener)
                    self._admit(accepted)
            except ConnectionError:
                pass
            except OSError as error:
                _log.warning("cannot accept a connection: %s", error)
                await asyncio.sleep(1)
            await asyncio.sleep(0)

    def _admit(self, accepted: socket.socket) -> None:
        if len(self._connections) >= self._max_connections:
            if not self._waiting:
                accepted.close()
                return
            next(iter(self._waiting)).abort()
        connection = Connection(accepted, self._start_protocol, self._connections, self._waiting)
        task = asyncio.create_task(self._open(connection, accepted))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _open(self, connection: Connection, accepted: socket.socket) -> None:
        context = self._certificate.context if self._certificate else None
        with contextlib.suppress(OSError):
            # Without this option, a response's body waits for the delayed acknowledgement of its head.
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            await asyncio.get_running_loop().connect_accepted_socket(lambda: connection, accepted, ssl=context)
        except OSError as error:
            # The traceback is in a reference cycle with the handshake's buffer of 256 KiB, which is collected late.
            error.__traceback__ = None
            connection.abort()

    async def stop_listening(self, delay_seconds: float) -> None:
        """Serves for the delay, with ``Connection: close`` in each response, and then closes the listener.

        A proxy cannot repeat a POST that it has sent. So an idle connection is closed only after the whole delay,
        which is longer than the shipped nginx configuration keeps one."""
        self._is_draining = True
        if delay_seconds:
            await asyncio.sleep(delay_seconds)
            sockets.defer_new_connections(self._listener)
            await asyncio.sleep(ROUND_TRIP_SECONDS)
        await self._close_listener()
        # A client that was not told to close may be sending its next request.
        self.timeouts.idle_seconds = min(self.timeouts.idle_seconds, delay_seconds)

    async def _close_listener(self) -> None:
        self._accepting.cancel()
        await asyncio.wait([self._accepting])
        with self._listener, contextlib.suppress(OSError):
            for _ in range(sockets.BACKLOG):
                self._admit(self._listener.accept()[0])

    async def finish_requests(self, grace_seconds: float) -> None:
        deadline = time.monotonic() + grace_seconds
        while (self._connections or self._requests) and time.monotonic() < deadline:
            await asyncio.sleep(0.05)
            self._enforce_timeouts()

    async def close(self) -> None:
        await self._close_listener()
        if requests := list(self._requests):
            _log.warning("cancelling the requests that have not finished in time: %d", len(requests))
            for task in requests:
                task.cancel()
            await asyncio.wait(requests, timeout=CANCEL_SECONDS)
        for connection in list(self._connections):
            connection.abort()
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)
