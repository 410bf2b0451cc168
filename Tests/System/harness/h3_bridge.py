"""Lets gRPC clients that speak only HTTP/2 reach a server over HTTP/3."""

import contextlib
import select
import socket
import subprocess
import threading
import time

from aioquic.h3.events import DataReceived, H3Event, HeadersReceived
from aioquic.h3.exceptions import InvalidConnectionStateError, InvalidStreamStateError
from aioquic.quic.events import StreamReset
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes
from harness.h3 import Client

H3_REQUEST_REJECTED, H3_REQUEST_CANCELLED = 0x10B, 0x10C


def self_signed(folder: str) -> tuple[str, str]:
    """Writes a certificate for localhost, and returns its path and the key's."""
    certificate, key = f"{folder}/h3-cert.pem", f"{folder}/h3-key.pem"
    words = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost"
    files = ["-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate]
    subprocess.run([*words.split(), *files], check=True, capture_output=True)
    return certificate, key


class Crossing(Client):
    """One HTTP/2 connection in plaintext and its HTTP/3 connection. Fields and bodies pass unchanged."""

    def __init__(self, tcp: socket.socket, port: int, authority: str) -> None:
        super().__init__(port, authority)
        self.tcp = tcp
        self.udp.setblocking(False)
        self.udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
        tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.near = H2Connection(H2Configuration(client_side=False))
        self.near.initiate_connection()
        self.near.update_settings({SettingCodes.MAX_CONCURRENT_STREAMS: 1000})
        self.near.local_settings.acknowledge()
        # Parts of responses that wait for the client's window, by QUIC stream. Stream 4n answers HTTP/2's 2n + 1.
        self.answers: dict[int, list[H3Event | StreamReset]] = {}

    def carry(self) -> None:
        """Returns when either connection has ended."""
        with self, self.tcp, contextlib.suppress(ConnectionError):
            while self.close_code is None:
                self.step()
                for stream in list(self.answers):
                    self.answer(stream)
                self.tcp.sendall(self.near.data_to_send())
                wait = max(0, (self.quic.get_timer() or 0) - time.monotonic())
                if self.tcp in select.select([self.tcp, self.udp], [], [], wait)[0]:
                    if not (data := self.tcp.recv(1 << 16)):
                        return
                    for event in self.near.receive_data(data):
                        self.forward(event)
                with contextlib.suppress(BlockingIOError):
                    for _ in range(64):
                        self.quic.receive_datagram(*self.udp.recvfrom(65536), time.monotonic())

    def forward(self, event: events.Event) -> None:
        stream = getattr(event, "stream_id", 1) // 2 * 4
        # aioquic refuses to write to a stream that the server has stopped, and to a connection that closes.
        with contextlib.suppress(InvalidStreamStateError, InvalidConnectionStateError, ValueError):
            if isinstance(event, events.RequestReceived):
                self.http.send_headers(stream, list(event.headers))
            elif isinstance(event, events.DataReceived):
                self.near.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                self.http.send_data(stream, event.data, False)
            elif isinstance(event, events.StreamEnded):
                self.http.send_data(stream, b"", True)
            elif isinstance(event, events.StreamReset):
                self.quic.stop_stream(stream, H3_REQUEST_CANCELLED)
                self.quic.reset_stream(stream, H3_REQUEST_CANCELLED)

    def receive(self, part: H3Event | StreamReset) -> None:
        self.answers.setdefault(part.stream_id, []).append(part)

    def answer(self, stream: int) -> None:
        """Passes on as much of a response as the client's window allows."""
        parts, near_stream = self.answers[stream], stream // 2 + 1
        # The client may have cancelled the call.
        with contextlib.suppress(ProtocolError):
            while parts:
                part = parts[0]
                if isinstance(part, StreamReset):
                    refused = part.error_code == H3_REQUEST_REJECTED
                    self.near.reset_stream(near_stream, ErrorCodes.REFUSED_STREAM if refused else ErrorCodes.CANCEL)
                elif isinstance(part, HeadersReceived):
                    is_last = part.stream_ended or b"grpc-status" in dict(part.headers)
                    self.near.send_headers(near_stream, part.headers, is_last)
                elif isinstance(part, DataReceived):
                    while part.data:
                        room = min(self.near.local_flow_control_window(near_stream), self.near.max_outbound_frame_size)
                        if room <= 0:
                            return
                        self.near.send_data(near_stream, part.data[:room])
                        part.data = part.data[room:]
                    if part.stream_ended:
                        self.near.end_stream(near_stream)
                del parts[0]
        del self.answers[stream]


class Bridge(threading.Thread):
    """Listens for HTTP/2 on loopback, and gives each connection an HTTP/3 connection to `port`."""

    def __init__(self, port: int, authority: str) -> None:
        super().__init__(daemon=True)
        self.port, self.authority = port, authority
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.start()

    def run(self) -> None:
        while True:
            crossing = Crossing(self.listener.accept()[0], self.port, self.authority)
            threading.Thread(target=crossing.carry, daemon=True).start()
