"""HTTP/2 by hand over a bare socket, for frames that no library would send."""

import socket
import struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, CONTINUATION = 0, 1, 3, 4, 6, 7, 9
END_STREAM, END_HEADERS = 1, 4


def dial_raw(address: str, seconds: float = 15) -> socket.socket:
    host, port = address.rsplit(":", 1)
    return socket.create_connection((host, int(port)), timeout=seconds)


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def text(value: bytes) -> bytes:
    """An HPACK string without Huffman coding, shorter than 16 KiB + 127."""
    if len(value) < 127:
        return bytes([len(value)]) + value
    rest = len(value) - 127
    more = b""
    while rest >= 128:
        more += bytes([rest % 128 | 128])
        rest //= 128
    return b"\x7f" + more + bytes([rest]) + value


def field(name: bytes, value: bytes) -> bytes:
    return b"\x00" + text(name) + text(value)  # literal, not indexed


def request_head(
    authorization: bytes = b"", path: bytes = b"/dataplane.proto.v1.DataPlaneService/OpenChannel"
) -> bytes:
    head = (
        field(b":method", b"POST")
        + field(b":scheme", b"http")
        + field(b":authority", b"x")
        + field(b":path", path)
        + field(b"te", b"trailers")
        + field(b"content-type", b"application/grpc")
    )
    return head + (field(b"authorization", authorization) if authorization else b"")
