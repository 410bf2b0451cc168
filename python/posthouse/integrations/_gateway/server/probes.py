"""``/livez`` and ``/readyz``. Anyone may ask, so only the log says why the relay does not answer.

``/livez`` answers 200 while the process serves. ``/readyz`` answers 503 ``not_ready`` while the relay is unreachable
or the gateway drains. It asks the relay at most once a second, and waits 2 s for the answer."""

from __future__ import annotations

import asyncio
import logging
import math
import time

from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from ....agent import Agent
from ....errors import AuthError, PosthouseError, QuotaExceededError
from ..problems import Problem

RELAY_TIMEOUT_SECONDS = 2
# The time for which one answer of the relay serves all probes.
CACHE_SECONDS = 1

_log = logging.getLogger("posthouse.gateway")


class Probes:
    def __init__(self, app: ASGIApp, agent: Agent) -> None:
        self.is_draining: bool = False
        self._app = app
        self._agent = agent
        self._checking = asyncio.Lock()
        self._checked_at = -math.inf
        self._obstacle = ""

    async def _ask_relay(self) -> str:
        """An agent without calls has no stream whose loss it would notice, so this makes a request."""
        try:
            await self._agent.search(limit=1, timeout=RELAY_TIMEOUT_SECONDS)
        except QuotaExceededError:
            pass
        except PosthouseError as error:
            obstacle = "the credential is refused" if isinstance(error, AuthError) else "the relay is unreachable"
            if obstacle != self._obstacle:
                _log.warning("the gateway is not ready: %s", error)
            return obstacle
        return ""

    async def _find_obstacle(self) -> str:
        """Returns why the gateway is not ready, or nothing."""
        async with self._checking:
            if not self.is_draining and time.monotonic() - self._checked_at > CACHE_SECONDS:
                self._obstacle = await self._ask_relay()
                self._checked_at = time.monotonic()
        return "the gateway is draining" if self.is_draining else self._obstacle

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        respond: ASGIApp
        if scope["path"] not in ("/livez", "/readyz"):
            respond = self._app
        elif scope["method"] not in ("GET", "HEAD"):
            respond = Problem(405, "method_not_allowed", "a probe accepts GET and HEAD", headers={"Allow": "GET, HEAD"})
        elif scope["path"] == "/readyz" and (obstacle := await self._find_obstacle()):
            respond = Problem(503, "not_ready", obstacle, headers={"Retry-After": "1"})
        else:
            respond = PlainTextResponse("ok\n", headers={"Cache-Control": "no-store"})
        await respond(scope, receive, send)
