"""Publishers and subscribers that run beside faults and check what arrives."""

import struct
import threading
from collections.abc import Callable

import grpc
from harness.node import Node, Publisher, Stubs, bearer, dial, poll, read_channel


class Follower(threading.Thread):
    """Reads a channel from its first message on, by one node."""

    def __init__(self, address: str, channel: str) -> None:
        super().__init__(daemon=True)
        self.channel = channel
        self.got: list[tuple[int, bytes]] = []
        self.error = None
        self.connection = dial(address)
        self.pb, services = Stubs.channel()
        self.call = services.ChannelServiceStub(self.connection).Read(
            self.pb.ReadRequest(channel=channel, from_sequence=1, follow=True)
        )

    def run(self) -> None:
        try:
            for message in self.call:
                self.got.append((message.sequence, message.payload[:16]))
        except Exception as error:  # noqa: BLE001: whatever ended it
            self.error = error

    def close(self) -> None:
        self.call.cancel()
        self.connection.close()


class Producer(threading.Thread):
    """Publishes 1, 2, 3, ... to one channel, and repeats unanswered messages on a new stream."""

    def __init__(
        self, address: str, channel: str, identity: int, token: Callable[[], str | None] = lambda: None
    ) -> None:
        super().__init__(daemon=True)
        self.token = token
        self.address, self.channel, self.identity = address, channel, identity
        self.acked: dict[int, int] = {}
        self.over = threading.Event()
        self.start()

    def payload(self, number: int) -> bytes:
        return struct.pack(">QQ", self.identity, number)

    def run(self) -> None:
        while not self.over.is_set():
            stream = Publisher(self.address, self.token(), window=1)
            stream.acked = self.acked
            while not (self.over.is_set() or stream.refused or stream.ended.is_set()):
                # The window has room once the last message is answered.
                if stream.room.acquire(timeout=0.1):
                    stream.room.release()
                    number = len(self.acked) + 1
                    synced = self.identity % 2 == 0
                    stream.publish(
                        self.channel, self.payload(number), producer=self.identity, number=number, synced=synced
                    )
            stream.finish(10)
            self.over.wait(0.05)


def go_on(producers: list[Producer]) -> bool:
    """Waits until each producer has ten more answers."""
    goals = [len(p.acked) + 10 for p in producers]
    return bool(poll(40, lambda: all(len(p.acked) >= n for p, n in zip(producers, goals, strict=True)), 0.01))


def faults(
    address: str, channel: str, producers: list[Producer], delivered: list[tuple[int, bytes]], token: str | None = None
) -> list[str]:
    """Compares a channel with the answers of its producers and the deliveries to its reader."""
    try:
        log = {one.sequence: one.payload for one in read_channel(address, token, channel)}
    except grpc.RpcError as error:
        return [str(error)]
    found = [f"delivery {sequence} is lost" for sequence, body in delivered if log.get(sequence) != body]
    for p in (p for p in producers if p.channel == channel):
        found += [f"answer {sequence} is lost" for n, sequence in p.acked.items() if log.get(sequence) != p.payload(n)]
        own = [body for body in log.values() if body[:8] == p.payload(0)[:8]]
        if own != [p.payload(n + 1) for n in range(len(own))]:
            found.append(f"producer {p.identity}: a message is missing, doubled or out of order")
    return found


def publish_texts(address: str, token: str | None, channel: str, texts: list[str]) -> list[int | str]:
    """The sequence of each, or why it was refused."""
    pb, services = Stubs.channel()
    with dial(address) as connection:
        answers = services.ChannelServiceStub(connection).Publish(
            (pb.PublishRequest(channel=channel, payload=text.encode()) for text in texts),
            metadata=bearer(token),
            timeout=20,
        )
        return [answer.sequence or answer.refusal.code for answer in answers]


def publish_sizes(node: Node, token: str, channel: str, sizes: list[int], seconds: float = 30) -> list[str]:
    """The refusal's code for each answer; empty: accepted."""
    messages, services = Stubs.channel()
    requests = (messages.PublishRequest(channel=channel, payload=bytes(size)) for size in sizes)
    codes = []
    with dial(node.grpc) as link:
        try:
            for answer in services.ChannelServiceStub(link).Publish(requests, metadata=bearer(token), timeout=seconds):
                codes.append(answer.refusal.code)
        except grpc.RpcError as error:
            codes.append(error.code().name)
    return codes
