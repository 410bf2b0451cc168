"""A simulated host of the shipped module (docs/specification/module-interface.md). Its clocks, random bytes and sockets
exist only in this process, so a seed repeats a run."""

import enum
import itertools
import json
import pathlib
import random
import struct
from collections.abc import Callable, Iterator

from harness.wasm_instance import Instance

RECORD = struct.Struct("<BII")
FRAME = struct.Struct("<qIIBB?")
In = enum.IntEnum(
    "In", "PROCESS CALL CANCEL FRAMES TAKEN CLAIM HEALTH COMPILE CHECK RELEASE CONNECTED SECURED RECEIVED CLOSED"
)
Out = enum.IntEnum("Out", "ANSWER EVENTS REPLY STDERR DIAL SECURE WRITE CLOSE")
Writer = Callable[[bytes], None]


def split_events(frames: bytes) -> Iterator[tuple[int, int, list[str], bytes, bool]]:
    """Yields the handle, the code, the fields and the data of each event, and whether its piece is the last."""
    at = 0
    while at < len(frames):
        handle, text_bytes, data_bytes, code, _, is_last = FRAME.unpack_from(frames, at)
        data = at + FRAME.size + text_bytes
        fields = frames[at + FRAME.size : data].decode().split("\0")
        at = data + data_bytes
        yield handle, code, fields, frames[data:at], is_last


class TurnHost:
    def __init__(self, module: pathlib.Path) -> None:
        self.instance = Instance(module)
        self.random = random.Random(0)
        # In milliseconds. The monotonic clock is past 2^32, as after 50 days.
        self.monotonic = float(1 << 32)
        self.wall = 0.0
        # Gets a dialled socket's way to the module, and returns the way to the server.
        self.accept: Callable[[Writer], Writer] = lambda _: lambda _: None
        self.on_events: Writer = lambda _: None
        self.sockets: dict[int, Writer] = {}
        # By ticket.
        self.answers: dict[int, dict] = {}
        self.wake_time = 0.0
        self._tickets = itertools.count(1)
        self._records = bytearray()
        self._reply = b""

    def add(self, kind: In, number: int, body: bytes = b"") -> None:
        self._records += RECORD.pack(kind, number, len(body)) + body

    def ask(self, kind: In, number: int, body: bytes) -> bytes:
        """Returns the reply to a record."""
        self.add(kind, number, body)
        self.turn()
        return self._reply

    def begin(self, method: str, **fields: object) -> int:
        ticket = next(self._tickets)
        self.add(In.CALL, ticket, f"{method}\0{json.dumps(fields)}".encode())
        return ticket

    def call(self, method: str, **fields: object) -> dict:
        ticket = self.begin(method, **fields)
        if not self.run(lambda: ticket in self.answers, 60):
            raise TimeoutError(f"{method} has no answer")
        return self.answers.pop(ticket)

    def run(self, is_done: Callable[[], object], seconds: float) -> bool:
        """Takes turns until the condition holds, or the simulated time is over."""
        end = self.monotonic + 1000 * seconds
        while not is_done() and self.monotonic < end:
            # Timers run in groups, which saves turns.
            pause = 10 if self._records else max(min(self.wake_time, end) - self.monotonic, 200)
            self.monotonic += pause
            self.wall += pause
            self.turn()
        return bool(is_done())

    def turn(self) -> None:
        given = struct.pack("<dd", self.monotonic, self.wall) + self.random.randbytes(32) + self._records
        self._records = bytearray()
        self.instance.write(self.instance.call("input", len(given)), given)
        address = self.instance.call("turn", len(given))
        length, self.wake_time = struct.unpack("<Id", self.instance.read(address, 12))
        output = self.instance.read(address + 12, length)
        at = 0
        while at < length:
            kind, number, count = RECORD.unpack_from(output, at)
            at += RECORD.size + count
            self._receive(kind, number, output[at - count : at])

    def _receive(self, kind: int, number: int, body: bytes) -> None:
        match kind:
            case Out.ANSWER:
                self.answers[number] = json.loads(body[5 : 5 + int.from_bytes(body[1:5], "little")])
            case Out.EVENTS:
                self.add(In.TAKEN, number)
                self.on_events(body)
            case Out.REPLY:
                self._reply = body
            case Out.DIAL:
                self.add(In.CONNECTED, number)
                self.sockets[number] = self.accept(lambda data: self.add(In.RECEIVED, number, data))
            case Out.WRITE:
                self.sockets[number](body)
            case Out.CLOSE:
                del self.sockets[number]
