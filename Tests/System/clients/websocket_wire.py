#!/usr/bin/env python3
"""A node's WebSocket against the `websockets` library: handshakes, framing, services, tokens, and draining.

A WebSocket requires a token, and serves nothing for operators."""

# /// rows
# [websocket-wire]
# shows = "the websockets library at four listeners: frames, tokens, a drain"
# tier = "ci"
# pages = true
# seconds = 120
# ///

import collections
import contextlib
import http.client
import socket
import ssl
import struct
import sys
import tempfile

from harness.certificates import certificates
from harness.node import Node, Stubs
from harness.package import SOON, Case, run_cases, use_package
from harness.proxy import EDGE, reserved_address
from harness.slim_wire import data
from websockets.client import ClientProtocol
from websockets.exceptions import InvalidStatus
from websockets.extensions.permessage_deflate import enable_client_permessage_deflate
from websockets.frames import Opcode
from websockets.uri import parse_uri

ARGUMENTS = use_package(__doc__)
HEADERS, DATA, END, RESET, WINDOW, GOAWAY = range(1, 7)
CHECK = "/grpc.health.v1.Health/Check"
SESSION = "/posthouse.v1.QueueService/Session"


def framed(message):
    return struct.pack(">BI", 0, len(message)) + message


class Client:
    """Makes one call at a time, on one thread.

    The library's threaded client reads and writes one TLS socket at once, which OpenSSL does not allow. That client
    sometimes loses its request while it reads the session tickets, and then waits until the node closes."""

    def __init__(self, case, address, tls=None, origin=None, subprotocols=("posthouse.v1",)):
        uri = parse_uri(f"{'wss' if tls else 'ws'}://{address}/v1/websocket")
        self.socket = case.enter_context(socket.create_connection((uri.host, uri.port), SOON))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = case.enter_context(tls.wrap_socket(self.socket, server_hostname=uri.host))
        offered = enable_client_permessage_deflate(None)
        self.protocol = ClientProtocol(uri, origin=origin, subprotocols=subprotocols, extensions=offered)
        self.events = collections.deque()
        self.id = 0
        self.protocol.send_request(self.protocol.connect())
        self.next_event()
        if self.protocol.handshake_exc:
            raise self.protocol.handshake_exc

    def next_event(self):
        """Sends the queued frames, and returns the handshake's response or a frame."""
        while not self.events:
            if queued := b"".join(self.protocol.data_to_send()):
                # A node that has cut the connection has sent its close frame before.
                with contextlib.suppress(ConnectionError):
                    self.socket.sendall(queued)
            if not (received := self.socket.recv(1 << 16)):
                raise EOFError("the node has closed the connection")
            self.protocol.receive_data(received)
            self.events += self.protocol.events_received()
        return self.events.popleft()

    def next_frame(self, opcode):
        while (frame := self.next_event()).opcode != opcode:
            pass
        return bytes(frame.data)

    def envelope(self, kind, body=b""):
        return struct.pack(">BI", kind, self.id) + body

    def open(self, method, token=""):
        self.id += 1
        fields = f":path: {method}\n" + (f"authorization: Bearer {token}\n" if token else "")
        self.protocol.send_binary(self.envelope(HEADERS, fields.encode()))

    def receive(self, kind):
        while (message := self.next_frame(Opcode.BINARY))[0] != kind:
            pass
        return message[5:]

    def status(self):
        return int(dict(line.split(": ", 1) for line in self.receive(END).decode().splitlines())["grpc-status"])

    def call(self, method, message=b"", token="", piece=65531):
        self.open(method, token)
        body = framed(message)
        for start in range(0, len(body), piece):
            self.protocol.send_binary(self.envelope(DATA, body[start : start + piece]))
        self.protocol.send_binary(self.envelope(END))
        return self.status()

    def start_session(self, token):
        self.open(SESSION, token)
        ping = Stubs.queue().SessionFrame(kind="KIND_PING", stamp=1)
        self.protocol.send_binary(self.envelope(DATA, framed(ping.SerializeToString())))
        self.receive(DATA)

    def close_code(self):
        self.next_frame(Opcode.CLOSE)
        return self.protocol.close_rcvd.code


def upgrade_status(case, address, **options):
    try:
        Client(case, address, **options)
    except InvalidStatus as refusal:
        return refusal.response.status_code
    return 101


def listeners(case: Case) -> None:
    """The client is on loopback, and so an operator at the gRPC port."""
    authority, certificate, key = certificates(case.enter_context(tempfile.TemporaryDirectory()))
    https = case.enter_context(reserved_address())
    node = case.enter_context(
        Node(ARGUMENTS.bin, extra=[*EDGE, "--http-tls", https, "--cert", certificate, "--key", key])
    )
    api_key = node.create_tenant("acme")
    tls = ssl.create_default_context(cafile=authority)
    wanted = {
        CHECK: 0,
        SESSION: 16,
        "/posthouse.v1.QueueService/Attach": 16,
        "/posthouse.v1.ChannelService/Publish": 16,
        "/posthouse.v1.AdminService/ListTenants": 12,
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo": 12,
        "/agentanycast.v1.RegistryService/DiscoverBySkill": 12,
    }
    clients = {}
    for name, address in {"http": node.http, "http_tls": https, "edge": node.edge, "edge_tls": node.edge_tls}.items():
        client = Client(case, address, tls=tls if "tls" in name else None, origin="https://app.example")
        case.same(f"{name}: a stranger gets only health checks", {one: client.call(one) for one in wanted}, wanted)
        case.same(f"{name}: a wrong token is refused", client.call(SESSION, token="eyJx.y.z"), 16)
        made = node.call("POST", "/v1/keys", {"label": name}, api_key)[1]
        client.start_session(node.token(made["api_key"]))
        node.call("DELETE", f"/v1/keys/{made['id']}", key=api_key)
        case.same(f"{name}: a revoked key ends the session", client.status(), 16)
        client.start_session(node.token(api_key))
        clients[name] = client
    case.same("the node drains", node.terminate(), 0)
    for name, client in clients.items():
        ending = client.receive(GOAWAY), client.status(), client.close_code()
        case.same(f"{name}: with GOAWAY, a status and a close frame", ending, (b"", 14, 1000))


def handshakes(case: Case) -> None:
    node = case.enter_context(Node(ARGUMENTS.bin, auth="open", extra=["--edge", "127.0.0.1:0"]))
    wanted = dict.fromkeys([None, "http://localhost:5173", "http://[::1]:80", "https://127.0.0.1"], 101)
    wanted |= dict.fromkeys(["https://app.example", "http://localhost.app.example", "null"], 403)
    for address in (node.http, node.edge):
        found = {origin: upgrade_status(case, address, origin=origin) for origin in wanted}
        case.same("an open node refuses foreign pages", found, wanted)
    case.same("the subprotocol is required", upgrade_status(case, node.http, subprotocols=["chat"]), 400)
    case.same("it may be one of several", upgrade_status(case, node.http, subprotocols=["a", "posthouse.v1"]), 101)
    good = {"Upgrade": "WebSocket", "Connection": "keep-alive, Upgrade", "Sec-WebSocket-Version": "13"}
    good |= {"Sec-WebSocket-Key": "A" * 22 + "==", "Sec-WebSocket-Protocol": "posthouse.v1"}
    for method, changes, status in (
        ("GET", {}, 101),
        ("POST", {}, 405),
        ("GET", {"Upgrade": ""}, 426),
        ("GET", {"Sec-WebSocket-Version": "8"}, 426),
        ("GET", {"Sec-WebSocket-Key": "AAAA"}, 400),
    ):
        web = http.client.HTTPConnection(node.http, timeout=SOON)
        case.callback(web.close)
        web.request("GET", "/livez")
        web.getresponse().read()
        web.request(method, "/v1/websocket", headers=good | changes)
        case.same(f"{method} with {changes}, on a used connection", web.getresponse().status, status)


def framing(case: Case) -> None:
    node = case.enter_context(Node(ARGUMENTS.bin))
    client = Client(case, node.http)
    for size in (6, 125, 126, 127, 65535, 65536):
        case.same(f"messages of {size} bytes", client.call(CHECK, data(15, bytes(3 * size)), piece=size - 5), 0)
    client.open(CHECK)
    client.protocol.send_binary(client.envelope(99, b"of a later version"))
    first, *others = client.envelope(DATA, framed(b""))
    client.protocol.send_binary(bytes([first]), fin=False)
    for byte in others:
        client.protocol.send_continuation(bytes([byte]), fin=False)
    client.protocol.send_continuation(b"", fin=True)
    client.protocol.send_binary(client.envelope(END))
    case.same("fragments, and an unknown kind", (client.receive(DATA), client.status()), (framed(b"\x08\x01"), 0))
    client.open(CHECK)
    client.protocol.send_binary(client.envelope(DATA, struct.pack(">BI", 0, (4 << 20) + 1)))
    case.same("a gRPC message over the limit ends its call", client.status(), 8)
    client.protocol.send_ping(bytes(range(125)))
    case.same("a ping is answered", client.next_frame(Opcode.PONG), bytes(range(125)))
    client.protocol.send_close(1000)
    case.same("so is a close frame", client.close_code(), 1000)
    for message, code in ((b"text", 1003), (bytes(65537), 1009), (b"\x01", 1002), (b"", 1002)):
        client = Client(case, node.http)
        send = client.protocol.send_text if message == b"text" else client.protocol.send_binary
        send(message)
        case.same(f"a bad message of {len(message)} bytes", client.close_code(), code)
    for what, send in (("pongs", ClientProtocol.send_pong), ("unknown envelopes", ClientProtocol.send_binary)):
        client = Client(case, node.http)
        client.call(CHECK)
        for _ in range(20_000):
            send(client.protocol, client.envelope(99))
        case.same(f"a flood of {what} is cut", client.close_code(), 1008)


if __name__ == "__main__":
    sys.exit(run_cases("websocket-wire", ARGUMENTS, [listeners, handshakes, framing], lanes=3))
