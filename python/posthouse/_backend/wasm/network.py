"""The module's sockets, on the host's thread."""

from __future__ import annotations

import contextlib
import functools
import json
import selectors
import socket
import ssl
import sys
from collections import deque
from collections.abc import Callable
from typing import Any

from ..._system.threads import start_thread
from . import records, tls
from .dial import Dial
from .records import Record
from .waker import Waker

MOST_UNSENT_BYTES = 16 << 20
# A dial fails beyond so many threads, which a resolver that hangs would pile up.
_MOST_DIALS = 1_024
# `select` takes 512 sockets on Windows. Elsewhere the limit of descriptors is the bound.
_MOST_SOCKETS = 500 if sys.platform == "win32" else sys.maxsize
# The most bytes that one turn reads from a socket.
_READ_BYTES = 1 << 20


def _describe(error: Exception) -> bytes:
    """The body of the record ``CLOSED``."""
    if isinstance(error, EOFError):
        return b""
    if isinstance(error, ssl.SSLError):
        return json.dumps(tls.describe(error)).encode()
    return json.dumps({"text": getattr(error, "strerror", None) or str(error)}).encode()


class _Connection:
    def __init__(self, number: int, stream: socket.socket, session: tls.Session | None) -> None:
        self.number = number
        self.stream = stream
        self.session = session
        # The selector watches for free space while this is not empty.
        self.unsent = bytearray()

    def send(self, data: bytes | bytearray | memoryview) -> int:
        try:
            return self.stream.send(data)
        except BlockingIOError:
            return 0
        except ConnectionError:
            # The reads report the end, after what the peer has said last.
            return len(data)


class Network:
    """Carries out the records about sockets, and collects in ``news`` those for the next turn."""

    def __init__(self, waker: Waker) -> None:
        self.news: list[Record] = []
        self._waker = waker
        self._selector = selectors.DefaultSelector()
        self._selector.register(waker, selectors.EVENT_READ)
        self._connections: dict[int, _Connection] = {}
        # A cancelled dial stays until its thread ends.
        self._dials: dict[int, Dial] = {}
        # The work that the threads of dials leave for the host's.
        self._posted: deque[Callable[[], None]] = deque()
        self._buffer = memoryview(bytearray(_READ_BYTES))

    def poll(self, seconds: float) -> None:
        """Waits for a socket or the waker, and then reads and writes."""
        for key, events in self._selector.select(seconds):
            if (connection := key.data) is None:
                self._waker.clear()
                continue
            try:
                if events & selectors.EVENT_READ:
                    self._read(connection)
                if events & selectors.EVENT_WRITE:
                    self._flush(connection)
            except (OSError, EOFError) as error:
                self._fail(connection.number, error)
        while self._posted:
            self._posted.popleft()()

    def dial(self, number: int, order: dict[str, Any], tunnel: socket.socket | None = None) -> None:
        dial = self._dials[number] = Dial(order, tunnel)
        try:
            if len(self._dials) > _MOST_DIALS or len(self._dials) + len(self._connections) > _MOST_SOCKETS:
                raise RuntimeError("this process has too many connections")
            start_thread(functools.partial(self._run_dial, number, dial), "posthouse dial")
        except RuntimeError as error:
            dial.error = error
            self._end_dial(number)

    def secure(self, number: int, order: dict[str, Any]) -> None:
        if connection := self._remove(number):
            self.dial(number, order, connection.stream)

    def write(self, number: int, data: memoryview) -> None:
        if connection := self._connections.get(number):
            try:
                self._send(connection, connection.session.encrypt(data) if connection.session else data)
            except OSError as error:
                self._fail(number, error)

    def close(self, number: int) -> None:
        if dial := self._dials.get(number):
            dial.is_cancelled = True
        elif connection := self._remove(number):
            with contextlib.suppress(OSError), connection.stream:
                if connection.unsent:
                    connection.send(connection.unsent)

    def close_all(self) -> None:
        for number in [*self._dials, *self._connections]:
            self.close(number)
        self._selector.close()

    def _run_dial(self, number: int, dial: Dial) -> None:
        dial.run(lambda: self._post(lambda: self.news.append((records.CONNECTED, number, b""))))
        self._post(lambda: self._end_dial(number))

    def _post(self, work: Callable[[], None]) -> None:
        self._posted.append(work)
        self._waker.wake()

    def _end_dial(self, number: int) -> None:
        dial = self._dials.pop(number)
        if dial.error or dial.is_cancelled or not dial.stream:
            if dial.stream:
                dial.stream.close()
            if dial.error and not dial.is_cancelled:
                self._fail(number, dial.error)
            return
        connection = _Connection(number, dial.stream, dial.session)
        try:
            dial.stream.setblocking(False)
            self._selector.register(dial.stream, selectors.EVENT_READ, connection)
            self._connections[number] = connection
            self.news.append((records.SECURED if dial.session else records.CONNECTED, number, b""))
            if dial.session:
                self._decrypt(connection, dial.session)
        except (OSError, EOFError) as error:
            self._fail(number, error)

    def _read(self, connection: _Connection) -> None:
        try:
            count = connection.stream.recv_into(self._buffer)
        except BlockingIOError:
            return
        if not count:
            raise EOFError
        if session := connection.session:
            session.incoming.write(self._buffer[:count])
            self._decrypt(connection, session)
        else:
            self.news.append((records.RECEIVED, connection.number, self._buffer[:count].tobytes()))

    def _decrypt(self, connection: _Connection, session: tls.Session) -> None:
        parts: list[bytes] = []
        try:
            session.decrypt(parts)
        finally:
            if parts:
                self.news.append((records.RECEIVED, connection.number, b"".join(parts)))
        if session.outgoing.pending:
            self._send(connection, session.outgoing.read())

    def _send(self, connection: _Connection, data: bytes | memoryview) -> None:
        sent = 0
        if not connection.unsent:
            if (sent := connection.send(data)) == len(data):
                return
            self._selector.modify(connection.stream, selectors.EVENT_READ | selectors.EVENT_WRITE, connection)
        connection.unsent += memoryview(data)[sent:]
        if len(connection.unsent) > MOST_UNSENT_BYTES:
            raise OSError("the peer does not read")

    def _flush(self, connection: _Connection) -> None:
        del connection.unsent[: connection.send(connection.unsent)]
        if not connection.unsent:
            self._selector.modify(connection.stream, selectors.EVENT_READ, connection)

    def _remove(self, number: int) -> _Connection | None:
        if connection := self._connections.pop(number, None):
            self._selector.unregister(connection.stream)
        return connection

    def _fail(self, number: int, error: Exception) -> None:
        self.close(number)
        self.news.append((records.CLOSED, number, _describe(error)))
