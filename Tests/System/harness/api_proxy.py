"""Proxies on loopback between a test's agents and its node: one that rewrites calls of the token API, and one that
only records."""

import contextlib
import http.client
import json
import socket
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Self

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import ProtocolError
from harness.proxy import connect

Answer = tuple[int, Any]


class Listener:
    """Serves each connection in a thread. `upstream` is the node's URL, and `url` the one to use in its place."""

    def __init__(self, upstream: str) -> None:
        self.upstream = upstream.removeprefix("http://")
        # All that has passed, in either direction.
        self.seen: list[bytes | bytearray] = []
        self._socket = socket.create_server(("127.0.0.1", 0))
        self._open = [self._socket]
        self.url = f"http://127.0.0.1:{self._socket.getsockname()[1]}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        for one in self._open:
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._socket.accept()
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._open.append(client)
                threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        raise NotImplementedError


class Tap(Listener):
    """Passes bytes on unchanged."""

    def serve(self, client: socket.socket) -> None:
        node = connect(self.upstream)
        node.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._open.append(node)
        threading.Thread(target=self._copy, args=(node, client), daemon=True).start()
        self._copy(client, node)

    def _copy(self, source: socket.socket, target: socket.socket) -> None:
        self.seen.append(record := bytearray())
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                record += data
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)


class Forwarder(Tap):
    """Closes connections until `is_up` is set, as a container's published port does before its relay runs."""

    is_up = False

    def serve(self, client: socket.socket) -> None:
        if self.is_up:
            super().serve(client)
        else:
            client.close()


class Http1Hop(Tap):
    """Answers the preface of HTTP/2 as a proxy does that knows only HTTP/1.1."""

    def serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError):
            if client.recv(4, socket.MSG_PEEK | socket.MSG_WAITALL) != b"PRI ":
                return super().serve(client)
            client.sendall(b"HTTP/1.1 505 HTTP Version Not Supported\r\nContent-Length: 0\r\n\r\n")
            client.shutdown(socket.SHUT_WR)


@dataclass
class Request:
    method: str
    path: str
    authorization: str
    body: Any


class ApiProxy(Listener):
    """Takes the agents' HTTP/2 or HTTP/1.1, and asks the node by HTTP/1.1."""

    def __init__(self, upstream: str) -> None:
        super().__init__(upstream)
        self._rules: dict[tuple[str, str], Callable[[Request], Answer]] = {}

    def on(self, method: str, prefix: str, rule: Callable[[Request], Answer]) -> None:
        """The rule answers the calls whose path begins so. It may `forward` them."""
        self._rules = {**self._rules, (method, prefix): rule}

    def be_honest(self) -> None:
        self._rules = {}

    def forward(self, request: Request) -> Answer:
        headers = {"Authorization": request.authorization, "Content-Type": "application/json"}
        body = None if request.body is None else json.dumps(request.body)
        with contextlib.closing(http.client.HTTPConnection(self.upstream, timeout=60)) as node:
            node.request(request.method, request.path, body, headers)
            answer = node.getresponse()
            return answer.status, json.loads(answer.read() or "null")

    def _answer(self, headers: dict[str, str], body: bytes) -> tuple[int, bytes]:
        method, path = headers[":method"], headers[":path"]
        self.seen += [json.dumps(headers).encode(), body]
        rules = (rule for (verb, prefix), rule in self._rules.items() if verb == method and path.startswith(prefix))
        request = Request(method, path, headers.get("authorization", ""), json.loads(body or "null"))
        try:
            status, answer = next(rules, self.forward)(request)
        except (OSError, http.client.HTTPException):
            status, answer = 502, {}
        self.seen.append(text := json.dumps(answer).encode())
        return status, text

    def serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError):
            start = client.recv(4, socket.MSG_PEEK | socket.MSG_WAITALL)
            if start == b"PRI ":
                self._serve_http2(client)
            elif start:
                self._serve_http1(client)

    def _serve_http1(self, client: socket.socket) -> None:
        with client.makefile("rb") as stream:
            method, path, _ = stream.readline().decode().split()
            headers = {name.lower(): value for name, value in http.client.parse_headers(stream).items()}
            body = stream.read(int(headers.get("content-length", 0)))
        status, text = self._answer(headers | {":method": method, ":path": path}, body)
        client.sendall(b"HTTP/1.1 %d \r\nConnection: close\r\nContent-Length: %d\r\n\r\n%b" % (status, len(text), text))
        client.shutdown(socket.SHUT_WR)

    def _serve_http2(self, client: socket.socket) -> None:
        session = H2Connection(H2Configuration(client_side=False, header_encoding="utf-8"))
        # Guards the session, and is notified when a window may have grown.
        changed = threading.Condition()
        calls: dict[int, tuple[dict[str, str], bytearray]] = {}

        def respond(stream: int, headers: dict[str, str], body: bytearray) -> None:
            status, text = self._answer(headers, bytes(body))
            with changed, contextlib.suppress(OSError, ProtocolError):
                session.send_headers(stream, [(":status", str(status)), ("content-type", "application/json")])
                while text and changed.wait_for(lambda: session.local_flow_control_window(stream), 10):
                    size = min(session.local_flow_control_window(stream), session.max_outbound_frame_size)
                    session.send_data(stream, text[:size], end_stream=len(text) <= size)
                    client.sendall(session.data_to_send())
                    text = text[size:]

        session.initiate_connection()
        with contextlib.suppress(OSError, ProtocolError):
            while data := client.recv(65536):
                with changed:
                    for event in session.receive_data(data):
                        if isinstance(event, events.RequestReceived):
                            calls[event.stream_id] = (dict(event.headers), bytearray())
                        elif isinstance(event, events.DataReceived):
                            calls[event.stream_id][1].extend(event.data)
                            session.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                        elif isinstance(event, events.StreamEnded):
                            call = (event.stream_id, *calls.pop(event.stream_id))
                            threading.Thread(target=respond, args=call, daemon=True).start()
                    client.sendall(session.data_to_send())
                    changed.notify_all()
