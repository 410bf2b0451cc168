"""The node's end of gRPC calls over WebSocket (docs/specification/websocket.md), for mock relays."""

import enum
import struct
from collections.abc import Iterator

SUBPROTOCOL = "posthouse.v1"
BODY_BYTES = 65_531
# An envelope begins with its kind and its call, and a gRPC message with a flag and its length.
HEAD = struct.Struct(">BI")


class Kind(enum.IntEnum):
    HEADERS = 1
    DATA = 2
    END = 3
    RESET = 4
    WINDOW = 5
    GOAWAY = 6


def read_fields(body: bytes) -> dict[str, str]:
    return dict(line.split(": ", 1) for line in body.decode().splitlines())


def write_fields(fields: dict[str, object]) -> bytes:
    return "".join(f"{name}: {value}\n" for name, value in fields.items()).encode()


def bodies(stream: bytes) -> list[bytes]:
    """Cuts a call's bytes into the bodies of DATA envelopes."""
    return [stream[start : start + BODY_BYTES] for start in range(0, len(stream), BODY_BYTES)]


def take_messages(stream: bytearray) -> Iterator[bytes]:
    """Removes the whole gRPC messages from the start of a call's bytes."""
    while len(stream) >= HEAD.size and len(stream) >= (end := HEAD.size + HEAD.unpack_from(stream)[1]):
        message = bytes(stream[HEAD.size : end])
        del stream[:end]
        yield message
