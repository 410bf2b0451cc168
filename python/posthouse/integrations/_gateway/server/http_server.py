"""The server accepts connections itself, as uvicorn neither counts nor limits those in a TLS handshake."""

from __future__ import annotations

import asyncio
import contextlib
import email.utils
import logging
import socket
import time
from typing import NoReturn

from starlette.types import ASGIApp, Message, Receive, Scope, Send
from uvicorn import Config
from uvicorn.server import ServerState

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
        self._config = Config(
            self._respond,
            interface="asgi3",
            http="httptools",
            ws="none",
            lifespan="off",
            log_config=None,
            log_level="warning",
            access_log=False,
            proxy_headers=False,
            # A request must not inherit the context of another user's request on a proxy's connection.
            reset_contextvars=True,
        )
        self._config.load()
        self._state = ServerState()
        self._waiting: dict[Connection, None] = {}
        self._tasks: set[asyncio.Task[None]] = {asyncio.create_task(self._tick())}
        self._tasks.add(asyncio.create_task(heap.keep_trimmed()))
        self._accepting = asyncio.create_task(self._accept())
        if certificate:
            self._tasks.add(asyncio.create_task(certificate.follow()))

    async def _respond(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_in_parts(message: Message) -> None:
            body = message.get("body", b"")
            start = 0
            while len(body) - start > PART_BYTES:
                await send({**message, "body": body[start : start + PART_BYTES], "more_body": True})
                start += PART_BYTES
                # The transport reports a lost connection only in the loop's next turn.
                await asyncio.sleep(0)
            await send({**message, "body": body[start:]} if start else message)

        await self._app(scope, receive, send_in_parts)

    async def _tick(self) -> NoReturn:
        while True:
            self._state.default_headers = [(b"date", email.utils.formatdate(usegmt=True).encode())]
            self._enforce_timeouts()
            await asyncio.sleep(TICK_SECONDS)

    def _enforce_timeouts(self) -> None:
        now = time.monotonic()
        for connection in list(self._state.connections):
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
        if len(self._state.connections) >= self._max_connections:
            if not self._waiting:
                accepted.close()
                return
            next(iter(self._waiting)).abort()
        task = asyncio.create_task(self._open(Connection(self._config, self._state, accepted, self._waiting), accepted))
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
        """Serves for the delay, with ``Connection: close`` in each response, and then closes the listener."""
        self._state.lame_duck = True
        for connection in self._state.connections:
            connection.retire(delay_seconds)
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
        while (self._state.connections or self._state.tasks) and time.monotonic() < deadline:
            await asyncio.sleep(0.05)
            self._enforce_timeouts()

    async def close(self) -> None:
        await self._close_listener()
        if requests := list(self._state.tasks):
            _log.warning("cancelling the requests that have not finished in time: %d", len(requests))
            for task in requests:
                task.cancel()
            await asyncio.wait(requests, timeout=CANCEL_SECONDS)
        for connection in list(self._state.connections):
            connection.abort()
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)
