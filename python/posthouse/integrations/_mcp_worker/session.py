"""MCP with one process of a server: the handshake, its tools, and whether it still answers."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Sequence

from ..._version import __version__
from .process import Json, RequestRefused, ServerLost, ServerProcess

HANDSHAKE_REVISIONS = ("2024-11-05", "2025-03-26", "2025-06-18", "2025-11-25")
STATELESS_REVISION = "2026-07-28"
CLIENT = {"name": "posthouse-mcp-worker", "version": __version__}
STATELESS_META = {
    "io.modelcontextprotocol/protocolVersion": STATELESS_REVISION,
    "io.modelcontextprotocol/clientCapabilities": {},
    "io.modelcontextprotocol/clientInfo": CLIENT,
}
# Seconds in which a server that runs no tool must answer.
ANSWER_SECONDS = 10.0
LIST_PAGES = 1_000
# The pause before a request that the server has asked to have repeated.
REPEAT_SECONDS = 0.25


class Session:
    def __init__(self, on_tools_changed: Callable[[], None]) -> None:
        self.process = ServerProcess(on_tools_changed)
        self._meta: Json = {}
        # The timeouts, by `time.monotonic`, of the calls that the server has not answered. A cancelled call stays
        # until its timeout, as the server may go on with it.
        self._busy_until: dict[object, float] = {}

    async def open(self, command: Sequence[str]) -> None:
        """The handshake is tried first, as older servers may ignore any other first request, or exit at it."""
        await self.process.start(command)
        offer = {"protocolVersion": HANDSHAKE_REVISIONS[-1], "capabilities": {}, "clientInfo": CLIENT}
        try:
            revision = (await self._request("initialize", offer)).get("protocolVersion")
        except RequestRefused as refusal:
            self._meta = STATELESS_META
            try:
                await self._request("server/discover", {})
            except RequestRefused:
                raise refusal from None
            return
        if revision not in HANDSHAKE_REVISIONS:
            raise ServerLost(f"the MCP server speaks the unknown revision {revision!r}")
        self.process.send({"method": "notifications/initialized"})

    async def _request(self, method: str, params: Json, on_progress: Callable[[Json], None] | None = None) -> Json:
        meta = self._meta | params.get("_meta", {})
        return await self.process.request(method, params | ({"_meta": meta} if meta else {}), on_progress)

    async def list_tools(self) -> list[Json]:
        tools: list[Json] = []
        params: Json = {}
        for _ in range(LIST_PAGES):
            page = await self._request("tools/list", params)
            if not isinstance(page.get("tools"), list):
                raise RequestRefused(None)
            tools += [one for one in page["tools"] if isinstance(one, dict) and isinstance(one.get("name"), str)]
            if not page.get("nextCursor"):
                return tools
            params = {"cursor": page["nextCursor"]}
        raise RequestRefused({"message": f"the list of tools has more than {LIST_PAGES} pages"})

    async def call_tool(self, params: Json, timeout: float, on_progress: Callable[[Json], None]) -> Json:
        call = object()
        self._busy_until[call] = time.monotonic() + timeout
        try:
            async with asyncio.timeout(timeout):
                result = await self._request("tools/call", params, on_progress)
                while result.get("resultType") == "input_required" and not result.get("inputRequests"):
                    await asyncio.sleep(REPEAT_SECONDS)
                    state = {"requestState": result.get("requestState")}
                    result = await self._request("tools/call", params | state, on_progress)
        except TimeoutError:
            raise ServerLost(f"the MCP server has not answered within {timeout:g} s") from None
        except RequestRefused:
            self._busy_until.pop(call, None)
            raise
        self._busy_until.pop(call, None)
        return result

    async def check_alive(self) -> None:
        """Raises ``ServerLost`` if the server hangs. Many servers answer nothing else while they run a tool."""
        now = time.monotonic()
        self._busy_until = {call: end for call, end in self._busy_until.items() if end > now}
        seconds = max(self._busy_until.values(), default=now) - now + ANSWER_SECONDS
        try:
            with contextlib.suppress(RequestRefused):
                async with asyncio.timeout(seconds):
                    await self._request("server/discover" if self._meta else "ping", {})
        except TimeoutError:
            raise ServerLost(f"the MCP server has not answered for {seconds:.0f} s") from None
