"""MCP with one process of a server: the handshake, its tools, and whether it still answers."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator, Callable, Sequence

from ..._version import __version__
from .process import Json, RequestRefused, ServerLost, ServerProcess
from .runs import Run, Runs

HANDSHAKE_REVISIONS = ("2024-11-05", "2025-03-26", "2025-06-18", "2025-11-25")
STATELESS_REVISION = "2026-07-28"
CLIENT = {"name": "posthouse-mcp-worker", "version": __version__}
CAPABILITIES = "io.modelcontextprotocol/clientCapabilities"
STATELESS_META = {
    "io.modelcontextprotocol/protocolVersion": STATELESS_REVISION,
    CAPABILITIES: {},
    "io.modelcontextprotocol/clientInfo": CLIENT,
}
# Seconds in which a server that runs no tool must answer.
ANSWER_SECONDS = 10.0
LIST_PAGES = 1_000


class Session:
    def __init__(self, on_tools_changed: Callable[[], None], has_elicitation: bool) -> None:
        self.id = secrets.token_hex(8)
        self.process = ServerProcess(on_tools_changed)
        self.runs = Runs(self.process)
        self._capabilities: Json = {"elicitation": {"form": {}}} if has_elicitation else {}
        self._meta: Json = {}
        # The timeouts, by `time.monotonic`, of the calls that the server has not answered. A cancelled call stays
        # until its timeout, as the server may go on with it.
        self._busy_until: dict[object, float] = {}

    async def open(self, command: Sequence[str]) -> None:
        """The handshake is tried first, as older servers may ignore any other first request, or exit at it."""
        await self.process.start(command)
        offer = {"protocolVersion": HANDSHAKE_REVISIONS[-1], "capabilities": self._capabilities, "clientInfo": CLIENT}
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

    async def _request(self, method: str, params: Json) -> Json:
        return await self.process.request(method, params | ({"_meta": self._meta} if self._meta else {}))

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

    def start_tool(self, params: Json, can_ask: bool) -> Run:
        meta = self._meta | {CAPABILITIES: self._capabilities} if self._meta and can_ask else self._meta
        return self.runs.start(params | {"_meta": meta}, can_ask and bool(self._capabilities))

    @contextlib.asynccontextmanager
    async def busy(self, timeout: float) -> AsyncIterator[None]:
        """Bounds the time in which the server runs a tool."""
        call = object()
        self._busy_until[call] = time.monotonic() + timeout
        try:
            async with asyncio.timeout(timeout):
                yield
        except TimeoutError:
            raise ServerLost(f"the MCP server has not answered within {timeout:g} s") from None
        except Exception:
            self._busy_until.pop(call, None)
            raise
        self._busy_until.pop(call, None)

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
