"""A WebSocket port on loopback for a test's gRPC server, so that the module can reach a mock relay."""

import contextlib
import queue
import threading
import urllib.parse
from typing import Self

import grpc
from harness.envelopes import HEAD, SUBPROTOCOL, Kind, bodies, read_fields, take_messages, write_fields
from harness.node import dial
from websockets.exceptions import ConnectionClosed
from websockets.sync.server import ServerConnection, serve


class CarriedCall:
    """One call of a socket. It does not wait for credit, as an agent reads its session without pausing."""

    def __init__(self, socket: ServerConnection, number: int, fields: dict[str, str], server: grpc.Channel) -> None:
        self._socket = socket
        self._number = number
        self._unread = bytearray()
        self._requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        method = server.stream_stream(fields.pop(":path"))
        self._call = method(iter(self._requests.get, None), metadata=list(fields.items()))
        threading.Thread(target=self._answer, daemon=True).start()

    def receive(self, kind: int, body: bytes) -> None:
        if kind == Kind.DATA:
            self._unread += body
            for message in take_messages(self._unread):
                self._requests.put(message)
            for number in (0, self._number):
                self._socket.send(HEAD.pack(Kind.WINDOW, number) + len(body).to_bytes(4))
        elif kind == Kind.END:
            self._requests.put(None)
        elif kind == Kind.RESET:
            self.cancel()

    def cancel(self) -> None:
        self._call.cancel()
        self._requests.put(None)

    def _answer(self) -> None:
        self._send(Kind.HEADERS, write_fields({":status": 200, "content-type": "application/grpc"}))
        with contextlib.suppress(grpc.RpcError):
            for message in self._call:
                for body in bodies(HEAD.pack(0, len(message)) + message):
                    self._send(Kind.DATA, body)
        trailers = dict(self._call.trailing_metadata() or ())
        trailers["grpc-status"] = self._call.code().value[0]
        trailers["grpc-message"] = urllib.parse.quote(self._call.details() or "")
        self._send(Kind.END, write_fields(trailers))

    def _send(self, kind: Kind, body: bytes) -> None:
        with contextlib.suppress(ConnectionClosed):
            self._socket.send(HEAD.pack(kind, self._number) + body)


class WebSocketFront:
    """`upstream` is the gRPC server's URL, and `url` the one to use in its place."""

    def __init__(self, upstream: str) -> None:
        self._upstream = dial(upstream.removeprefix("http://"))
        self._server = serve(self._serve, "127.0.0.1", 0, subprotocols=[SUBPROTOCOL], ping_interval=None)
        self.url = f"http://127.0.0.1:{self._server.socket.getsockname()[1]}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        # The agent has closed its sockets, and a second close would race with that.
        self._server.shutdown(close_connections=False)
        self._upstream.close()

    def _serve(self, socket: ServerConnection) -> None:
        calls: dict[int, CarriedCall] = {}
        with contextlib.suppress(ConnectionClosed):
            for envelope in socket:
                kind, number = HEAD.unpack_from(envelope)
                body = envelope[HEAD.size :]
                if kind == Kind.HEADERS:
                    calls[number] = CarriedCall(socket, number, read_fields(body), self._upstream)
                else:
                    calls[number].receive(kind, body)
        for call in calls.values():
            call.cancel()
