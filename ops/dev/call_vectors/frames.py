"""The frames of docs/specification/session.md."""

from .agents import QUEUE
from .notation import Case, encode

MESSAGE, FRAGMENT, ACK, DETACH, PING, PONG = range(1, 7)
OPEN_REQUEST = encode("QueueRequest", kind=1, queue=QUEUE, milliseconds=15_000, stamp=1, revision=3, caller=7)
RENEW_REQUEST = encode("QueueRequest", kind=8, milliseconds=15_000, stamp=2)


def session_frames() -> list[Case]:
    frames = {
        "PING": Case(kind=PING, stamp=5_000_000_000),
        "PONG": Case(kind=PONG, stamp=5_000_000_000),
        "a caller's OPEN": Case(kind=MESSAGE, attachment=1, data=OPEN_REQUEST),
        "FRAGMENT": Case(kind=FRAGMENT, attachment=300, data=b"abc", transfer=2),
        "ACK": Case(kind=ACK, bytes=65_536),
        "the client's DETACH": Case(kind=DETACH, attachment=1),
        "the node's DETACH": Case(kind=DETACH, attachment=1, status=7, code="forbidden", reason="no access"),
    }
    return [Case(name=name, **fields, frame=encode("SessionFrame", **fields)) for name, fields in frames.items()]


def frame(kind: int, attachment: int, data: bytes = b"", transfer: int = 0) -> bytes:
    return encode("SessionFrame", kind=kind, attachment=attachment, data=data, transfer=transfer)


def session_streams() -> list[Case]:
    def case(name: str, frames: list[bytes], messages: list[tuple[int, bytes]], acknowledged: int = 0) -> Case:
        whole = [Case(attachment=attachment, data=data) for attachment, data in messages]
        return Case(name=name, frames=frames, messages=whole, acknowledged=acknowledged)

    data = RENEW_REQUEST
    interleaved = [
        frame(FRAGMENT, 1, data[:2], 1),
        frame(FRAGMENT, 2, data[:3], 2),
        frame(MESSAGE, 3, OPEN_REQUEST),
        frame(FRAGMENT, 1, data[2:4], 1),
        frame(MESSAGE, 2, data[3:], 2),
        frame(MESSAGE, 1, data[4:], 1),
    ]
    invalid = {
        "attachment 0": [frame(MESSAGE, 0, data)],
        "a FRAGMENT without a transfer": [frame(FRAGMENT, 1, data)],
        "a frame that is cut off": [frame(MESSAGE, 1, data)[:-1]],
        "17 open transfers": [frame(FRAGMENT, 1, b"a", transfer) for transfer in range(1, 18)],
        "an ACK of bytes that were not sent": [encode("SessionFrame", kind=ACK, bytes=1)],
    }
    return [
        case("a heartbeat of an attachment", [frame(MESSAGE, 1)], [(1, b"")]),
        case("an unknown kind", [frame(99, 1, data)], []),
        case("a transfer of one frame", [frame(MESSAGE, 1, data, 1)], [(1, data)], len(data)),
        case("interleaved transfers", interleaved, [(3, OPEN_REQUEST), (2, data), (1, data)], 2 * len(data)),
        case("an abandoned transfer", [frame(FRAGMENT, 1, data[:2], 1), frame(MESSAGE, 1, b"", 1)], [], 2),
        *(Case(name=name, frames=frames, error="bad_request") for name, frames in invalid.items()),
    ]
