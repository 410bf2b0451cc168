"""Opens one connection. This has a thread of its own, as the resolver can block and CAs take long to load."""

from __future__ import annotations

import contextlib
import ctypes
import itertools
import os
import selectors
import socket
import sys
from collections import deque
from collections.abc import Callable
from typing import Any

from . import tls

# The seconds until the next address joins the race (RFC 8305), and until a dial notices that it is cancelled.
_STEP_SECONDS = 0.15
_MOST_ADDRESSES = 16
_READ_BYTES = 64 << 10

_Address = tuple[socket.AddressFamily, Any]


def _resolve(host: str, port: int) -> deque[_Address]:
    """The name's addresses in the system's order, but with the families taking turns."""
    families: dict[int, list[_Address]] = {}
    for family, _, _, _, address in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM):
        families.setdefault(family, []).append((family, address))
    mixed = [one for row in itertools.zip_longest(*families.values()) for one in row if one]
    return deque(mixed[:_MOST_ADDRESSES])


def _begin_connect(family: socket.AddressFamily, address: tuple[str, int]) -> socket.socket:
    with contextlib.ExitStack() as on_failure:
        attempt = on_failure.enter_context(socket.socket(family, socket.SOCK_STREAM))
        attempt.setblocking(False)
        attempt.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(BlockingIOError):
            attempt.connect(address)
        on_failure.pop_all()
    return attempt


def _connect_error(code: int) -> OSError:
    if sys.platform == "win32":
        return ctypes.WinError(code)
    else:
        return OSError(code, os.strerror(code))


class Dial:
    """The work of the records ``DIAL`` and ``SECURE``. It has no timeout: the module cancels it."""

    def __init__(self, order: dict[str, Any], tunnel: socket.socket | None) -> None:
        self._order = order
        self.is_cancelled = False
        # The outcome, which belongs to the dial's thread until `run` returns.
        self.stream = tunnel
        self.session: tls.Session | None = None
        self.error: Exception | None = None

    def run(self, on_connected: Callable[[], None]) -> None:
        try:
            if self.stream is None:
                self.stream = self._race(_resolve(self._order["host"], int(self._order["port"])))
                if self._order.get("tls"):
                    on_connected()
            if settings := self._order.get("tls"):
                self.session = self._secure(self.stream, tls.Session(settings))
        except Exception as error:
            self.error = error.with_traceback(None)

    def _race(self, addresses: deque[_Address]) -> socket.socket:
        failure = OSError("the name has no address")
        with selectors.DefaultSelector() as selector, contextlib.ExitStack() as attempts:
            while (addresses or selector.get_map()) and not self.is_cancelled:
                if addresses:
                    try:
                        attempt = attempts.enter_context(_begin_connect(*addresses.popleft()))
                    except OSError as error:
                        # A missing route of the other family says less than a server's refusal.
                        failure = failure if failure.errno else error
                        continue
                    selector.register(attempt, selectors.EVENT_WRITE, attempt)
                for key, _ in selector.select(_STEP_SECONDS):
                    attempt = key.data
                    selector.unregister(attempt)
                    if not (code := attempt.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)):
                        return socket.socket(attempt.family, attempt.type, fileno=attempt.detach())
                    failure = _connect_error(code)
        raise failure

    def _secure(self, stream: socket.socket, session: tls.Session) -> tls.Session:
        stream.settimeout(_STEP_SECONDS)
        unsent = b""
        # The host's thread sends the handshake's last message.
        while not session.shake_hands():
            if self.is_cancelled:
                raise EOFError
            unsent += session.outgoing.read()
            with contextlib.suppress(TimeoutError):
                if unsent:
                    unsent = unsent[stream.send(unsent) :]
                elif not session.incoming.write(stream.recv(_READ_BYTES)):
                    raise EOFError
        return session
