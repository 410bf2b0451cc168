"""Streamable HTTP on loopback. A token shuts out other local users, and the checks of Host and Origin web pages.

With ``--http``, the server listens only on 127.0.0.1. Other users of the machine can reach that address too, so each
request must have the header ``Authorization: Bearer TOKEN``, with the content of ``--token-file``. The server
creates a missing file with mode 600, and refuses one that other users can read. On Windows, the file must be under
``%USERPROFILE%``, and the server does not check its access list.

A request without the token gets 401, one with the ``Origin`` of a web page 403, and one with another ``Host`` than
``127.0.0.1`` or ``localhost`` 421.

Prefer stdio on a shared machine. While the server is down, another user could listen on its port, and receive the
token and the assistant's requests."""

from __future__ import annotations

import hmac
import os
import re
import secrets
import socket
import sys

import uvicorn
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from ..._system import files
from .. import _bearer

# Seconds for open requests after SIGTERM.
GRACE_SECONDS = 2
TOKEN_FILE_BYTES = 4 << 10


def _read_token(path: str) -> bytes:
    if not os.path.exists(path):
        files.create_secret(path, f"{secrets.token_hex(32)}\n".encode())
    with files.open_secret(path) as file:
        if not files.is_private(file):
            raise ValueError(f"other users have access to the token file {path}: {files.PRIVATE_FILE_RULE}")
        token = _bearer.text_of(file.read(TOKEN_FILE_BYTES)).strip()
    if not re.fullmatch("[!-~]{32,256}", token):
        raise ValueError(f"the token file {path} must hold one word of 32 to 256 ASCII characters")
    return token.encode()


class _Guard:
    def __init__(self, app: ASGIApp, token: bytes) -> None:
        self._app = app
        self._token = token

    def _refusal(self, headers: dict[bytes, bytes]) -> PlainTextResponse | None:
        host = headers.get(b"host", b"")
        if not re.fullmatch(rb"(127\.0\.0\.1|localhost):\d+", host):
            return PlainTextResponse("The Host header must name 127.0.0.1 or localhost.\n", 421)
        if headers.get(b"origin") not in (None, b"http://" + host):
            return PlainTextResponse("Requests from web pages are refused.\n", 403)
        if not hmac.compare_digest(_bearer.token_of(headers.get(b"authorization", b"")), self._token):
            text = "Send the text of the server's --token-file as `Authorization: Bearer TOKEN`.\n"
            return PlainTextResponse(text, 401, {"WWW-Authenticate": "Bearer"})
        return None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        refusal = None if scope["type"] == "lifespan" else self._refusal(dict(scope["headers"]))
        await (refusal or self._app)(scope, receive, send)


async def serve(app: ASGIApp, port: int, token_file: str) -> None:
    path = os.path.abspath(os.path.expanduser(token_file))
    guard = _Guard(app, _read_token(path))
    config = uvicorn.Config(guard, log_level="warning", ws="none", timeout_graceful_shutdown=GRACE_SECONDS)
    with socket.create_server(("127.0.0.1", port)) as listener:
        # Accepted sockets inherit this. Without it, each response waits for a delayed acknowledgement.
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/mcp"
        print(f"posthouse-mcp: serving {url} with the bearer token in {path}", file=sys.stderr, flush=True)
        await uvicorn.Server(config).serve([listener])
