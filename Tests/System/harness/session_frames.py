"""One end of a `QueueService/Session` stream, for test tools. It joins fragments, and sends every message whole."""

import collections
import contextlib
import queue
from collections.abc import Iterator
from typing import Any

import grpc
from harness.node import Stubs

# A message of queue.proto.
Message = Any


def kind_of(message: Message) -> str:
    return message.Kind.Name(message.kind).removeprefix("KIND_")


def frame(kind: str, **fields: object) -> Message:
    return Stubs.queue().SessionFrame(kind=f"KIND_{kind}", **fields)


class SessionEnd:
    """Any thread may send. One thread reads the peer's frames, and gRPC reads `output`."""

    def __init__(self) -> None:
        self._outbox: queue.SimpleQueue = queue.SimpleQueue()

    def send(self, one: Message) -> None:
        self._outbox.put(one.SerializeToString())

    def send_message(self, attachment: int, message: Message) -> None:
        self.send(frame("MESSAGE", attachment=attachment, data=message.SerializeToString()))

    def close(self) -> None:
        self._outbox.put(None)

    def output(self) -> Iterator[bytes]:
        return iter(self._outbox.get, None)

    def read(self, stream: Iterator[bytes]) -> Iterator[Message]:
        """Yields the peer's frames until the stream ends, with whole messages in place of fragments and ACKs."""
        transfers = collections.defaultdict(bytearray)
        received = 0
        with contextlib.suppress(grpc.RpcError):
            for one in map(Stubs.queue().SessionFrame.FromString, stream):
                if not one.transfer:
                    if kind_of(one) != "ACK":
                        yield one
                    continue
                received += len(one.data)
                self.send(frame("ACK", bytes=received))
                transfers[one.transfer] += one.data
                if kind_of(one) == "MESSAGE":
                    data = bytes(transfers.pop(one.transfer))
                    # An empty last fragment abandons its transfer.
                    if one.data:
                        yield frame("MESSAGE", attachment=one.attachment, data=data)
