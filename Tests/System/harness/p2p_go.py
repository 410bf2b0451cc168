"""go-libp2p as a peer: starts its daemon `p2pd` and speaks to its control socket. A message there is a varint of its
length, then protobuf (p2pd.proto in the package hivemind)."""

import atexit
import hashlib
import pathlib
import socket
import struct
import subprocess
import tempfile
import threading
import time

DIGITS = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
IDENTIFY, CONNECT, OPEN, HANDLE, DHT, PEERS, DISCONNECT = 0, 1, 2, 3, 4, 5, 7
FIND_PEER, FIND_PROVIDERS, PROVIDE = 0, 2, 8
Fields = dict[int, list[bytes | int]]


def from_base58(text: str) -> bytes:
    number = 0
    for digit in text:
        number = number * 58 + DIGITS.index(digit)
    zeros = len(text) - len(text.lstrip("1"))
    return bytes(zeros) + number.to_bytes((number.bit_length() + 7) // 8, "big")


def to_base58(data: bytes) -> str:
    number, text = int.from_bytes(data, "big"), ""
    while number:
        number, digit = divmod(number, 58)
        text = DIGITS[digit] + text
    return "1" * (len(data) - len(data.lstrip(b"\0"))) + text


def varint(number: int) -> bytes:
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    return bytes([*out, number])


def field(number: int, value: int | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def take_varint(data: bytes, at: int) -> tuple[int, int]:
    number = shift = 0
    while True:
        number |= (data[at] & 127) << shift
        shift, at = shift + 7, at + 1
        if data[at - 1] < 128:
            return number, at


def fields(data: bytes) -> Fields:
    found: Fields = {}
    at = 0
    while at < len(data):
        key, at = take_varint(data, at)
        value, at = take_varint(data, at)
        if key & 7 == 2:
            found.setdefault(key >> 3, []).append(data[at : at + value])
            at += value
        else:
            found.setdefault(key >> 3, []).append(value)
    return found


def inner(message: Fields, number: int) -> Fields:
    value = message[number][0]
    assert isinstance(value, bytes)
    return fields(value)


def receive(link: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        part = link.recv(count - len(data))
        if not part:
            raise EOFError(f"the end after {len(data)} of {count} bytes")
        data += part
    return data


def receive_message(link: socket.socket) -> Fields:
    head = receive(link, 1)
    while head[-1] > 127:
        head += receive(link, 1)
    return fields(receive(link, take_varint(head, 0)[0]))


def key(text: str) -> bytes:
    """What a text is provided as in the distributed hash table: its SHA-256 as a multihash."""
    return b"\x12\x20" + hashlib.sha256(text.encode()).digest()


def split(address: str) -> tuple[bytes, bytes]:
    """Multiaddr and peer id, as bytes, of /ip4/127.0.0.1/tcp/PORT/p2p/ID, also with /p2p-circuit/p2p/ID behind, and of
    /ip4/127.0.0.1/udp/PORT/quic-v1/p2p/ID."""
    parts = address.split("/")
    port = struct.pack(">H", int(parts[4]))
    place = b"\4" + socket.inet_aton(parts[2])
    if parts[3] == "udp":
        return place + varint(273) + port + varint(461), from_base58(parts[-1])
    place += b"\6" + port
    if parts[7:8] == ["p2p-circuit"]:
        relay = from_base58(parts[6])
        place += varint(421) + varint(len(relay)) + relay + varint(290)
    return place, from_base58(parts[-1])


class GoPeer:
    """One daemon, which echoes on /echo/1.0.0."""

    def __init__(self, program: pathlib.Path, *flags: str, quic: bool = False) -> None:
        own = "/ip4/127.0.0.1/" + ("udp/0/quic-v1" if quic else "tcp/0")
        self.folder = tempfile.TemporaryDirectory(prefix="posthouse-p2pd-")
        self.control = self.folder.name + "/control"
        with open(self.folder.name + "/log", "wb") as log:
            self.process = subprocess.Popen(
                [program, "-listen", "/unix" + self.control, "-hostAddrs", own, *flags],
                stdout=log,
                stderr=subprocess.STDOUT,
            )
        atexit.register(self.process.kill)
        deadline = time.monotonic() + 20
        while True:
            try:
                told = inner(self.call(IDENTIFY), 4)
                break
            except OSError:
                if self.process.poll() is not None or time.monotonic() > deadline:
                    raise
                time.sleep(0.05)
        place, name = told[2][0], told[1][0]
        assert isinstance(place, bytes) and isinstance(name, bytes)
        self.id = to_base58(name)
        # After the head of ip4 and its four bytes come the code of tcp or udp, and the port.
        at = 7 if quic else 6
        port = struct.unpack(">H", place[at : at + 2])[0]
        self.address = own.replace("/0", f"/{port}", 1) + f"/p2p/{self.id}"
        self._echo()

    def _send(self, kind: int, body: bytes) -> tuple[socket.socket, Fields]:
        link = socket.socket(socket.AF_UNIX)
        link.settimeout(20)
        link.connect(self.control)
        request = field(1, kind) + body
        link.sendall(varint(len(request)) + request)
        answer = receive_message(link)
        if answer[1][0] != 0:
            link.close()
            raise RuntimeError(f"p2pd: {answer.get(2)}")
        return link, answer

    def call(self, kind: int, body: bytes = b"") -> Fields:
        link, answer = self._send(kind, body)
        link.close()
        return answer

    def connect(self, address: str) -> None:
        place, peer = split(address)
        self.call(CONNECT, field(2, field(1, peer) + field(2, place) + field(3, 10)))

    def disconnect(self, address: str) -> None:
        self.call(DISCONNECT, field(7, field(1, split(address)[1])))

    def open(self, address: str, protocol: str) -> socket.socket:
        """A stream to a connected peer: what is written to the socket goes there."""
        body = field(1, split(address)[1]) + field(2, protocol.encode()) + field(3, 10)
        return self._send(OPEN, field(3, body))[0]

    def provide(self, text: str) -> None:
        """Makes known in the distributed hash table that this peer provides a text."""
        self.call(DHT, field(5, field(1, PROVIDE) + field(3, b"\1\x55" + key(text)) + field(7, 10)))

    def providers(self, text: str) -> list[str]:
        """The ids of one peer that does, if there is one."""
        ask = field(1, FIND_PROVIDERS) + field(3, b"\1\x55" + key(text)) + field(6, 1) + field(7, 10)
        link, _ = self._send(DHT, field(5, ask))
        found = []
        with link:
            # An answer of kind 2 ends them.
            while (answer := receive_message(link)).get(1) != [2]:
                name = inner(answer, 2)[1][0]
                assert isinstance(name, bytes)
                found.append(to_base58(name))
        return found

    def locate(self, peer: str) -> int:
        """How many addresses of a peer the distributed hash table tells."""
        answer = self.call(DHT, field(5, field(1, FIND_PEER) + field(2, from_base58(peer)) + field(7, 10)))
        return len(inner(inner(answer, 5), 2).get(2, []))

    def _echo(self) -> None:
        path = self.folder.name + "/echo"
        listener = socket.socket(socket.AF_UNIX)
        listener.bind(path)
        listener.listen(16)
        place = varint(400) + varint(len(path)) + path.encode()
        self.call(HANDLE, field(4, field(1, place) + field(2, b"/echo/1.0.0") + field(3, 0)))

        def serve(link: socket.socket) -> None:
            with link:
                receive_message(link)
                while data := link.recv(65536):
                    link.sendall(data)

        def accept() -> None:
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()

    def end(self) -> None:
        self.process.terminate()
        self.process.wait(10)
        self.folder.cleanup()
