"""One gRPC stream on a bare socket. It sends and receives whole batches, and so costs far less than grpcio."""

import select
import socket
import struct

from harness.http2 import (
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADERS,
    PING,
    PREFACE,
    RST_STREAM,
    SETTINGS,
    dial_raw,
    frame,
    request_head,
)

# These numbers are from RFC 9113, section 6.
WINDOW_UPDATE = 8
ACK = 1
INITIAL_WINDOW_SIZE = 4
DEFAULT_WINDOW = 65_535
FRAME_BYTES = 16_384

CONNECTION = 0
STREAM = 1
RECEIVE_WINDOW = 16 << 20


def prefixed(message: bytes) -> bytes:
    return struct.pack(">BI", 0, len(message)) + message


class BatchStream:
    """The owner appends `prefixed` messages to `output`, and calls `exchange`."""

    def __init__(self, address: str, path: str, token: str) -> None:
        self.output = bytearray()
        self._frames = b""
        self._data = bytearray()
        self._initial_window = DEFAULT_WINDOW
        self._windows = [DEFAULT_WINDOW, DEFAULT_WINDOW]
        self._owed = 0
        self._socket = dial_raw(address, 120)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.sendall(
            PREFACE
            + frame(SETTINGS, 0, CONNECTION, struct.pack(">HI", INITIAL_WINDOW_SIZE, RECEIVE_WINDOW))
            + frame(WINDOW_UPDATE, 0, CONNECTION, RECEIVE_WINDOW.to_bytes(4))
            + frame(HEADERS, END_HEADERS, STREAM, request_head(f"Bearer {token}".encode(), path.encode()))
        )

    def close(self) -> None:
        self._socket.close()

    def exchange(self, seconds: float) -> list[bytes]:
        """Sends what the windows allow, waits for the node, and returns the messages that are complete."""
        self._send()
        if select.select([self._socket], [], [], seconds)[0]:
            self._receive()
        data = bytes(self._data)
        messages = []
        start = 0
        while (end := start + 5 + int.from_bytes(data[start + 1 : start + 5])) <= len(data):
            messages.append(data[start + 5 : end])
            start = end
        del self._data[:start]
        return messages

    def _send(self) -> None:
        frames = []
        if self._owed > RECEIVE_WINDOW // 4:
            frames += [frame(WINDOW_UPDATE, 0, owner, self._owed.to_bytes(4)) for owner in (CONNECTION, STREAM)]
            self._owed = 0
        while (size := min(len(self.output), FRAME_BYTES, *self._windows)) > 0:
            frames.append(frame(DATA, 0, STREAM, bytes(self.output[:size])))
            del self.output[:size]
            self._windows = [window - size for window in self._windows]
        if frames:
            self._socket.sendall(b"".join(frames))

    def _receive(self) -> None:
        received = self._socket.recv(1 << 18)
        if not received:
            raise ConnectionError("the node has closed the connection")
        data = self._frames + received
        start = 0
        while (end := start + 9 + int.from_bytes(data[start : start + 3])) <= len(data):
            kind, flags, stream = struct.unpack_from(">BBI", data, start + 3)
            self._handle(kind, flags, stream, data[start + 9 : end])
            start = end
        self._frames = data[start:]

    def _handle(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == DATA:
            self._data += payload
            self._owed += len(payload)
        elif kind == WINDOW_UPDATE:
            self._windows[stream] += int.from_bytes(payload)
        elif kind == SETTINGS and not flags & ACK:
            window = dict(struct.iter_unpack(">HI", payload)).get(INITIAL_WINDOW_SIZE, self._initial_window)
            self._windows[STREAM] += window - self._initial_window
            self._initial_window = window
            self._socket.sendall(frame(SETTINGS, ACK, CONNECTION))
        elif kind == PING and not flags & ACK:
            self._socket.sendall(frame(PING, ACK, CONNECTION, payload))
        elif kind in (RST_STREAM, GOAWAY) or (kind == HEADERS and flags & END_STREAM):
            raise ConnectionError(f"the node has closed the stream with a frame of type {kind}: {payload!r}")
