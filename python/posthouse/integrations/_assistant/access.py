"""The agent behind the tools. It opens at its first use, so the server can start while the relay is down."""

from __future__ import annotations

import asyncio
import logging

from ..._agent.requests import AgentRequests
from ..._backend import async_wait
from ..._calls.calls import Calls
from ...agent import Agent
from ...errors import PosthouseError, TransportError

logger = logging.getLogger("posthouse")

# Seconds for each question to the relay. A tool asks several, and must answer before its client gives up.
RELAY_SECONDS = 10.0


class AgentAccess:
    """Wraps an ``Agent`` that is not open yet, or the requests of an open manager."""

    def __init__(self, source: Agent | AgentRequests) -> None:
        self._source = source
        self._opening: asyncio.Task[Calls] | None = None

    async def _open(self) -> Calls:
        try:
            if isinstance(self._source, Agent):
                return (await self._source.open())._calls
            return await Calls.open(self._source)
        except BaseException:
            self._opening = None
            raise

    async def open_early(self) -> None:
        try:
            await self.calls()
        except (PosthouseError, OSError) as error:
            logger.warning("cannot open the agent, so each tool tries again: %s", error)

    async def calls(self) -> Calls:
        await async_wait.load()
        opening = self._opening = self._opening or asyncio.create_task(self._open())
        await asyncio.wait([opening], timeout=RELAY_SECONDS)
        if not opening.done():
            raise TransportError("transport error: the relay does not answer", "unavailable")
        return opening.result()

    async def requests(self) -> AgentRequests:
        await self.calls()
        return self._source._core.requests if isinstance(self._source, Agent) else self._source
