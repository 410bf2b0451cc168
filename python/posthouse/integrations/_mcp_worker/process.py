"""One process of an MCP server, and JSON-RPC over its standard streams.

It does not use the ``mcp`` package, so a server in the same environment may require any version of that."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import logging
import os
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, cast

from ..._system.processes import ProcessTree
from ...file import json_default

logger = logging.getLogger("posthouse")

Json = dict[str, Any]

MESSAGE_BYTES = 64 << 20
# Seconds for the server to exit after its input was closed, and again after SIGTERM.
EXIT_SECONDS = 2.0
# Seconds between an exit and the end of the output, in whichever order they come.
LAST_OUTPUT_SECONDS = 0.5
METHOD_NOT_FOUND = -32601
STDERR = 2


class ServerLost(Exception):
    """The server has not started, has exited, or has not answered in time."""


class RequestRefused(Exception):
    """The server has answered with an error of JSON-RPC."""

    def __init__(self, error: object) -> None:
        self.error = error if isinstance(error, dict) else {}
        super().__init__(self.error.get("message", "the MCP server's answer is malformed"))


def child_environment(own: Mapping[str, str]) -> dict[str, str]:
    """Leaves out Posthouse's variables, and any other that holds a credential, a root or one of their secrets."""
    ours = {name for name in own if name.startswith(("POSTHOUSE_", "SKYTALE_"))}
    secrets = {own[name].strip() for name in ours if name.endswith(("KEY", "SECRET", "TOKEN", "CREDENTIAL"))}
    # A short value is no secret, and could occur anywhere.
    leak = "|".join([r"\bph[cr]1_[\w-]{32}", *(re.escape(one) for one in secrets if len(one) >= 16)])
    return {name: value for name, value in own.items() if name not in ours and not re.search(leak, value)}


class ServerProcess(asyncio.SubprocessProtocol):
    def __init__(self, on_tools_changed: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        # Gets the reason why no more answers come.
        self.ended: asyncio.Future[str] = self._loop.create_future()
        self._exited: asyncio.Future[None] = self._loop.create_future()
        self._on_tools_changed = on_tools_changed
        # Both get the id of a request of the server.
        self.on_elicitation: Callable[[object, Json], None] = lambda *_: None
        self.on_withdrawal: Callable[[object], None] = lambda _: None
        self._transport: asyncio.SubprocessTransport | None = None
        self._tree = ProcessTree()
        self._partial_line = bytearray()
        self._has_warned = False
        self._ids = itertools.count(1)
        # Both by the id of an open request, which is also its progress token.
        self._answers: dict[int, asyncio.Future[Json]] = {}
        self._progress: dict[int, Callable[[Json], None]] = {}

    async def start(self, command: Sequence[str]) -> None:
        """Ctrl-C does not reach the server, so the worker drains before the server ends."""
        try:
            await self._tree.start(self, command, child_environment(os.environ))
        except OSError as error:
            raise ServerLost(f"cannot start {command[0]!r}: {error.strerror}") from None

    @property
    def is_running(self) -> bool:
        return not (self.ended.done() or self._exited.done())

    async def request(self, method: str, params: Json, on_progress: Callable[[Json], None] | None = None) -> Json:
        number = next(self._ids)
        answer = self._answers[number] = self._loop.create_future()
        if on_progress:
            self._progress[number] = on_progress
            params = params | {"_meta": params.get("_meta", {}) | {"progressToken": number}}
        try:
            self.send({"id": number, "method": method, "params": params})
            either: list[asyncio.Future[Any]] = [answer, self.ended]
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            if method == "tools/call":
                self.send({"method": "notifications/cancelled", "params": {"requestId": number}})
            raise
        finally:
            del self._answers[number]
            self._progress.pop(number, None)
        if not answer.done():
            raise ServerLost(self.ended.result())
        if not isinstance(result := answer.result().get("result"), dict):
            raise RequestRefused(answer.result().get("error"))
        return result

    def send(self, message: Json) -> None:
        line = json.dumps({"jsonrpc": "2.0", **message}, allow_nan=False, default=json_default).encode() + b"\n"
        if pipe := self._input():
            pipe.write(line)

    def _input(self) -> asyncio.WriteTransport | None:
        pipe = self._transport.get_pipe_transport(0) if self._transport else None
        return cast(asyncio.WriteTransport, pipe) if pipe and not pipe.is_closing() else None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.SubprocessTransport, transport)

    def pipe_data_received(self, fd: int, data: bytes) -> None:
        if fd == STDERR:
            with contextlib.suppress(OSError), open(STDERR, "wb", closefd=False) as own:
                own.write(data)
            return
        if self.ended.done():
            return
        *ends, rest = data.split(b"\n")
        for end in ends:
            line = self._partial_line + end
            self._partial_line.clear()
            self._receive(line.decode("utf-8-sig", "replace"))
        self._partial_line += rest
        if len(self._partial_line) > MESSAGE_BYTES:
            self._end(f"the MCP server has sent a message of more than {MESSAGE_BYTES >> 20} MiB")

    def _receive(self, line: str) -> None:
        try:
            message = json.loads(line)
        except (ValueError, RecursionError):
            message = None
        if not isinstance(message, dict):
            if line.strip() and not self._has_warned:
                self._has_warned = True
                logger.warning("the MCP server prints lines that are not JSON-RPC, which are ignored")
        elif "method" not in message:
            answer = self._answers.get(message["id"]) if isinstance(message.get("id"), int) else None
            if answer and not answer.done():
                answer.set_result(message)
        elif "id" in message and message["method"] == "elicitation/create":
            self.on_elicitation(message["id"], message.get("params", {}))
        elif "id" in message:
            refusal = {"error": {"code": METHOD_NOT_FOUND, "message": "a skill's worker passes on only elicitation"}}
            self.send({"id": message["id"], **({"result": {}} if message["method"] == "ping" else refusal)})
        elif message["method"] == "notifications/cancelled" and isinstance(message.get("params"), dict):
            self.on_withdrawal(message["params"].get("requestId"))
        elif message["method"] == "notifications/tools/list_changed":
            self._on_tools_changed()
        elif message["method"] == "notifications/progress" and isinstance(report := message.get("params"), dict):
            token = report.pop("progressToken", None)
            if isinstance(token, int) and token in self._progress:
                self._progress[token](report)

    def pipe_connection_lost(self, fd: int, exc: Exception | None) -> None:
        if fd != STDERR:
            self._loop.call_later(LAST_OUTPUT_SECONDS, self._end_by_status)

    def process_exited(self) -> None:
        self._exited.set_result(None)
        self._loop.call_later(LAST_OUTPUT_SECONDS, self._end_by_status)

    def _end_by_status(self) -> None:
        status = self._transport.get_returncode() if self._transport else None
        if status is None:
            self._end("the MCP server has closed its standard input or output")
        elif status < 0:
            self._end(f"the MCP server was killed by signal {-status}")
        else:
            self._end(f"the MCP server has exited with status {status}")

    def _end(self, reason: str) -> None:
        if not self.ended.done():
            self.ended.set_result(reason)

    async def stop(self) -> None:
        """Closes the server's input, then terminates its processes, and at last kills those that are left."""
        self._end("the MCP server was stopped")
        if self._transport is None:
            return
        if pipe := self._input():
            pipe.close()
        await asyncio.wait([self._exited], timeout=EXIT_SECONDS)
        self._tree.terminate()
        await asyncio.wait([self._exited], timeout=EXIT_SECONDS)
        await self._tree.kill()
        await asyncio.wait([self._exited], timeout=EXIT_SECONDS)
        self._transport.close()
        self._transport = None
