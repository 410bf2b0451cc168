"""A line of JSON for each request. JSON in ASCII keeps a client's text from forging lines or driving a terminal."""

from __future__ import annotations

import contextlib
import datetime
import json
import time

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ..context import USER

PATH_BYTES = 1024


class AccessLog:
    """A line has no query, header or body, as these may hold secrets."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        began = time.monotonic()
        status: int | None = None
        size = 0

        async def observe(message: Message) -> None:
            nonlocal status, size
            status = message.get("status", status)
            size += len(message.get("body", b""))
            await send(message)

        try:
            await self._app(scope, receive, observe)
        except Exception:
            status = status or 500
            raise
        finally:
            line = {
                "time": datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds"),
                "client": scope["client"] and scope["client"][0],
                "user": scope.get(USER),
                "method": scope["method"],
                "path": scope["raw_path"][:PATH_BYTES].decode("latin-1"),
                "status": status,
                "bytes": size,
                "milliseconds": round((time.monotonic() - began) * 1000, 1),
            }
            with contextlib.suppress(OSError):
                print(json.dumps(line), flush=True)
