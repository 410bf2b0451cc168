"""Wakes a thread that waits in a selector."""

from __future__ import annotations

import socket


class Waker:
    """A descriptor that is readable from ``wake`` until ``clear``."""

    def __init__(self) -> None:
        self._reader, self._writer = socket.socketpair()
        self._reader.setblocking(False)
        self._writer.setblocking(False)
        # Windows makes the pair from TCP.
        if self._writer.family in (socket.AF_INET, socket.AF_INET6):
            self._writer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def fileno(self) -> int:
        return self._reader.fileno()

    def wake(self) -> None:
        try:
            self._writer.send(b"\0")
        except BlockingIOError:
            return

    def clear(self) -> None:
        try:
            self._reader.recv(256)
        except BlockingIOError:
            return
