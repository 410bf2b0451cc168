"""The way to the relay: a token from sign-in.md, and one gRPC call from websocket.md."""

import asyncio
import contextlib
import json
import ssl
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import AsyncIterator

from websockets import Subprotocol
from websockets.asyncio.client import ClientConnection, connect

from .credentials import Credential
from .errors import CallError, relay_error, require
from .notation import u8, u32

HEADERS, DATA, END, RESET, WINDOW = range(1, 6)
SOCKET_ID = 0
CALL_ID = 1
MAX_BODY = 65_531
MAX_MESSAGE = 4 << 20


def sign_in(url: str, api_key: str, tls: ssl.SSLContext | None) -> str:
    headers = {"Authorization": f"Bearer {api_key}", "Content-Type": "application/json"}
    body = json.dumps({"ttl_seconds": 3600, "adjustable": True}).encode()
    request = urllib.request.Request(f"{url}/v1/tokens", body, headers)
    try:
        with urllib.request.urlopen(request, timeout=30, context=tls) as answer:
            return str(json.load(answer)["token"])
    except urllib.error.HTTPError as refusal:
        raise relay_error(json.load(refusal)["code"], "the relay has refused the sign-in") from refusal


class GrpcCall:
    """The only call on its socket. One task sends, and another one receives."""

    def __init__(self, socket: ClientConnection) -> None:
        self._socket = socket
        self._credits = {SOCKET_ID: 4 << 20, CALL_ID: 1 << 20}
        self._credited = asyncio.Event()
        self._received = bytearray()

    async def send_envelope(self, kind: int, body: bytes) -> None:
        await self._socket.send(u8(kind) + u32(CALL_ID) + body)

    async def send(self, message: bytes) -> None:
        rest = b"\0" + u32(len(message)) + message
        while rest:
            while not all(self._credits.values()):
                self._credited.clear()
                await self._credited.wait()
            length = min(len(rest), MAX_BODY, *self._credits.values())
            self._credits = {owner: credit - length for owner, credit in self._credits.items()}
            await self.send_envelope(DATA, rest[:length])
            rest = rest[length:]

    async def receive(self) -> bytes:
        header = await self._read(5)
        length = int.from_bytes(header[1:])
        require(header[0] == 0 and length <= MAX_MESSAGE, "a malformed gRPC message")
        return await self._read(length)

    async def _read(self, length: int) -> bytes:
        while len(self._received) < length:
            await self._receive_envelope()
        data = bytes(self._received[:length])
        del self._received[:length]
        return data

    async def _receive_envelope(self) -> None:
        envelope = await self._socket.recv(decode=False)
        kind = envelope[0]
        body = envelope[5:]
        if kind == DATA:
            self._received += body
            await self.send_envelope(WINDOW, u32(len(body)))
        elif kind == WINDOW:
            self._credits[int.from_bytes(envelope[1:5])] += int.from_bytes(body)
            self._credited.set()
        elif kind == END:
            fields = dict(line.split(": ", 1) for line in body.decode().split("\n") if line)
            text = urllib.parse.unquote(fields.get("grpc-message", ""))
            raise relay_error(fields.get("posthouse-code", ""), text, int(fields["grpc-status"]))
        elif kind == RESET:
            raise CallError("unavailable", "the node has reset the call")


@contextlib.asynccontextmanager
async def open_call(credential: Credential, path: str) -> AsyncIterator[GrpcCall]:
    fields = credential.fields
    url = fields.url.split(",")[0].rstrip("/")
    tls = ssl.create_default_context(cadata=fields.authority_pem or None) if url.startswith("https:") else None
    token = await asyncio.to_thread(sign_in, url, fields.api_key, tls)
    address = url.replace("http", "ws", 1) + "/v1/websocket"
    async with connect(address, subprotocols=[Subprotocol("posthouse.v1")], ssl=tls, max_size=5 + MAX_BODY) as socket:
        call = GrpcCall(socket)
        await call.send_envelope(HEADERS, f":path: {path}\nauthorization: Bearer {token}\n".encode())
        yield call
