"""The state that all fronts of one gateway share."""

from __future__ import annotations

import asyncio

from starlette.datastructures import URL
from starlette.types import Scope

from ...agent import Agent
from .._bridge.tables import Recent
from .offer import Offer
from .options import Options
from .user_agent import UserAgent

# The guard puts the user's name into a request's scope under this key.
USER = "posthouse.user"
CACHED_USERS = 10_000


class Gateway:
    """One replica of the gateway.

    Attributes:
        agent: The open agent. A front uses ``agent_for`` instead.
        draining: The event is set once SIGTERM has closed the listener. Streams that a client can resume then end.
    """

    def __init__(self, agent: Agent, options: Options) -> None:
        self.agent = agent
        self.options = options
        self.offer = Offer(agent._core.requests, options.skills)
        self.draining = asyncio.Event()
        self._agents: Recent[UserAgent] = Recent(CACHED_USERS)

    def agent_for(self, scope: Scope) -> UserAgent:
        user = scope[USER]
        if (agent := self._agents.get(user)) is None:
            agent = UserAgent(self.agent._core.requests, self.agent._calls.port, self.offer, user)
            self._agents.put(user, agent)
        return agent

    def base_url(self, scope: Scope) -> str:
        """The gateway's URL for the client of this request, without a slash at its end."""
        return self.options.public_url or str(URL(scope={**scope, "path": "", "query_string": b""})).rstrip("/")
