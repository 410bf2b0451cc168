"""HTTP/3 on aioquic: a blocking client, gRPC's framing, and a small ChannelService."""

import socket
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Self

from aioquic.h3.connection import H3Connection
from aioquic.h3.events import DataReceived, H3Event, HeadersReceived
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.connection import QuicConnection
from aioquic.quic.events import ConnectionTerminated, ProtocolNegotiated, StreamReset
from harness.node import Stubs

GRPC = {"content-type": "application/grpc", "te": "trailers"}
Address = tuple[str, int]


def framed(message: bytes) -> bytes:
    return b"\0" + len(message).to_bytes(4, "big") + message


def udp_socket(host: str = "127.0.0.1") -> socket.socket:
    made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    made.bind((host, 0))
    made.settimeout(0.005)
    return made


@dataclass
class Incoming:
    """The peer's side of a stream. `fields` holds headers and trailers."""

    fields: dict[str, str] = field(default_factory=dict)
    body: bytearray = field(default_factory=bytearray)
    ended: bool = False
    reset: int | None = None

    def take_messages(self) -> list[bytes]:
        """Removes the complete gRPC messages from the body."""
        messages = []
        while len(self.body) >= (end := 5 + int.from_bytes(self.body[1:5], "big")):
            messages.append(bytes(self.body[5:end]))
            del self.body[:end]
        return messages


class Peer:
    """One side of a connection."""

    def __init__(self, quic: QuicConnection, udp: socket.socket) -> None:
        self.quic, self.udp = quic, udp
        self.http = H3Connection(quic) if quic.configuration.is_client else None
        self.streams: dict[int, Incoming] = defaultdict(Incoming)
        self.close_code: int | None = None

    def send_fields(self, stream: int, fields: dict[str, str], end: bool = False) -> None:
        self.http.send_headers(stream, [(name.encode(), value.encode()) for name, value in fields.items()], end)

    def step(self) -> None:
        """Handles the timer and the events, then sends."""
        now = time.monotonic()
        if (due := self.quic.get_timer()) is not None and due <= now:
            self.quic.handle_timer(now)
        while event := self.quic.next_event():
            if isinstance(event, ProtocolNegotiated):
                self.http = self.http or H3Connection(self.quic)
            elif isinstance(event, ConnectionTerminated):
                self.close_code = event.error_code
            elif isinstance(event, StreamReset):
                self.receive(event)
            for part in self.http.handle_event(event) if self.http else []:
                self.receive(part)
        for datagram, address in self.quic.datagrams_to_send(now):
            self.udp.sendto(datagram, address)

    def receive(self, part: H3Event | StreamReset) -> None:
        stream = self.streams[part.stream_id]
        if isinstance(part, StreamReset):
            stream.reset = part.error_code
        elif isinstance(part, HeadersReceived):
            stream.fields |= {name.decode(): value.decode() for name, value in part.headers}
        elif isinstance(part, DataReceived):
            stream.body += part.data
        stream.ended |= getattr(part, "stream_ended", False)


class Client(Peer):
    """Connects to a port of 127.0.0.1. Works only inside `until`."""

    def __init__(self, port: int, authority: str, protocol: str = "h3") -> None:
        self.tickets: list[object] = []
        settings = QuicConfiguration(alpn_protocols=[protocol], server_name="localhost", cafile=authority)
        super().__init__(
            QuicConnection(configuration=settings, session_ticket_handler=self.tickets.append), udp_socket()
        )
        self.quic.connect(("127.0.0.1", port), time.monotonic())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.quic.close(0x100)
        self.step()
        self.udp.close()

    def until(self, condition: Callable[[], object], seconds: float = 30) -> bool:
        """Returns False when the time or the connection ends first."""
        deadline = time.monotonic() + seconds
        self.step()
        while not condition():
            if self.close_code is not None or time.monotonic() > deadline:
                return False
            try:
                self.quic.receive_datagram(*self.udp.recvfrom(65536), time.monotonic())
            except TimeoutError:
                pass
            self.step()
        return True

    def closing(self) -> int | None:
        """Waits for the end of the connection and returns its error code."""
        self.until(lambda: False)
        return self.close_code

    def begin(self, path: str, body: bytes | None = None, fields: dict[str, str] | None = None) -> Incoming:
        """Sends a GET, or with a body a POST."""
        stream = self.quic.get_next_available_stream_id()
        head = {
            ":method": "GET" if body is None else "POST",
            ":scheme": "https",
            ":authority": "localhost",
            ":path": path,
        }
        self.send_fields(stream, head | (fields or {}), end=body is None)
        if body is not None:
            self.http.send_data(stream, body, True)
        return self.streams[stream]

    def ask(self, path: str, body: bytes | None = None, fields: dict[str, str] | None = None) -> Incoming:
        answer = self.begin(path, body, fields)
        self.until(lambda: answer.ended or answer.reset is not None)
        return answer


class ChannelServer(threading.Thread):
    """Serves Publish and Read of one channel without an archive, while the `with` block runs."""

    def __init__(self, certificate: str, key: str) -> None:
        super().__init__(daemon=True)
        self.settings = QuicConfiguration(is_client=False, alpn_protocols=["h3"])
        self.settings.load_cert_chain(certificate, key)
        self.udp = udp_socket()
        self.port: int = self.udp.getsockname()[1]
        self.published = 0
        self.calls: dict[tuple[Peer, int], str] = {}
        self.stopping = threading.Event()
        self.messages = Stubs.channel()[0]

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self.join()
        self.udp.close()

    def run(self) -> None:
        peers: dict[Address, Peer] = {}
        while not self.stopping.is_set():
            try:
                datagram, address = self.udp.recvfrom(65536)
                if address not in peers:
                    first_id = datagram[6 : 6 + datagram[5]]
                    quic = QuicConnection(configuration=self.settings, original_destination_connection_id=first_id)
                    peers[address] = Peer(quic, self.udp)
                peers[address].quic.receive_datagram(datagram, address, time.monotonic())
            except TimeoutError:
                pass
            for peer in peers.values():
                peer.step()
                for stream, request in peer.streams.items():
                    self.serve(peer, stream, request)

    def serve(self, peer: Peer, stream: int, request: Incoming) -> None:
        method = request.fields[":path"].rsplit("/", 1)[1]
        if (peer, stream) not in self.calls:
            self.calls[peer, stream] = method
            peer.send_fields(stream, {":status": "200", "content-type": "application/grpc"})
        for message in request.take_messages() if method == "Publish" else []:
            self.published += 1
            payload = self.messages.PublishRequest.FromString(message).payload
            answers = {
                "Publish": self.messages.PublishResponse(sequence=self.published),
                "Read": self.messages.ReadResponse(sequence=self.published, payload=payload),
            }
            for (other, its_stream), its_method in self.calls.items():
                other.http.send_data(its_stream, framed(answers[its_method].SerializeToString()), False)
