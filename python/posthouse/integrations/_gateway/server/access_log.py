"""A line of JSON for each request. JSON in ASCII keeps a client's text from forging lines or driving a terminal.

A line of ``--access-log`` has ``time``, ``client``, ``user``, ``method``, ``path``, ``skill``, ``call_id``,
``status``, ``bytes`` and ``milliseconds``. It has no query, header or body. A call without a reply has no
``call_id``. Behind a proxy, ``client`` is the proxy's address. Probes and malformed requests are not logged. The
gateway stalls if nothing reads the pipe of its output."""

from __future__ import annotations

import contextlib
import datetime
import json
import time

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ..context import USER
from ..subject import Subject, noting_in

PATH_BYTES = 1024


def _skill_in_path(scope: Scope) -> str | None:
    """The router has put the path's parameters into the scope. The A2A routes call the tenant ``owner``."""
    found = scope.get("path_params", {})
    return f"{found.get('tenant') or found['owner']}/{found['skill']}" if "skill" in found else None


class AccessLog:
    """A line has no query, header or body, as these may hold secrets."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        began = time.monotonic()
        status: int | None = None
        size = 0
        subject = Subject()

        async def observe(message: Message) -> None:
            nonlocal status, size
            status = message.get("status", status)
            size += len(message.get("body", b""))
            await send(message)

        try:
            with noting_in(subject):
                await self._app(scope, receive, observe)
        except Exception:
            status = status or 500
            raise
        finally:
            skill = subject.skill or _skill_in_path(scope)
            line = {
                "time": datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds"),
                "client": scope["client"] and scope["client"][0],
                "user": scope.get(USER),
                "method": scope["method"],
                "path": scope["raw_path"][:PATH_BYTES].decode("latin-1"),
                "skill": skill and skill[:PATH_BYTES],
                "call_id": subject.call_id or None,
                "status": status,
                "bytes": size,
                "milliseconds": round((time.monotonic() - began) * 1000, 1),
            }
            with contextlib.suppress(OSError):
                # Unbuffered, `print` writes its end apart, and another thread's output could come before it.
                print(json.dumps(line) + "\n", end="", flush=True)
