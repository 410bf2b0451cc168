"""One HTTP request to a skill's A2A endpoint, between the SDK's route and the skill."""

from __future__ import annotations

import contextlib
import logging
import urllib.parse
from collections.abc import AsyncGenerator

from a2a import types
from a2a.client.errors import A2AClientError
from a2a.utils import errors
from google.protobuf.json_format import SerializeToJsonError
from starlette.types import Scope

from ....catalogue import FoundSkill
from ....errors import PosthouseError
from ..._a2a_bridge import wire
from ..._a2a_bridge.forwarder import client_context
from ..._a2a_bridge.plain_skill import card_of
from ..._a2a_bridge.wire import Message
from ..._bridge.link import Replica
from ..._bridge.tables import Recent
from ..._commands import PROTOCOL_TAG
from ..context import Gateway
from ..events import ONLY_LISTENS
from ..problems import Problem
from . import cards
from .clients import AgentClient, JobClient, Readers

logger = logging.getLogger("posthouse")


class Visit(contextlib.AsyncExitStack):
    """Its block lasts until the response is sent, because the SDK's routes do not close the streams that they read.

    Attributes:
        method: The key in ``wire.METHODS``. It is empty until the SDK has accepted the request.
        problem: The failure of the gateway or the relay, for which A2A has no error of its own.
    """

    def __init__(self, gateway: Gateway, scope: Scope, skill: FoundSkill, homes: Recent[Replica | None]) -> None:
        super().__init__()
        self.method = ""
        self.problem: Problem | None = None
        self._scope = scope
        self._options = gateway.options
        self._agent = gateway.agent_for(scope)
        self._url = f"{gateway.base_url(scope)}/a2a/{urllib.parse.quote(skill.name, safe='/@')}"
        self._skill = skill
        self._is_bridged = skill.tags.get(PROTOCOL_TAG) == "a2a"
        self._homes = homes
        self._readers = Readers(self._agent, self._options)
        self.callback(self._readers.release)

    def _client(self, method: str) -> AgentClient | JobClient:
        options = self._options
        # A blocking message waits until its task ends or asks (A2A 1.0, section 3.2.2), and its clients do not poll.
        task_seconds = options.timeout_seconds if method == "send_message" else 0
        if self._is_bridged:
            timeout = task_seconds or options.wait_seconds
            return AgentClient(self._agent, self._skill.name, timeout, self._readers, self._homes)
        # The request outlasts the job's deadline, so that its client gets the failed task.
        return JobClient(self._agent, self._skill.name, task_seconds + options.wait_seconds, options, self._readers)

    async def card(self, version: str) -> Message:
        """The public card. Raises ``Problem``."""
        card = card_of(self._skill)
        if self._is_bridged:
            method = "get_agent_card"
            try:
                card = await self._client(method).ask(method, types.GetExtendedAgentCardRequest(), None)
            except errors.A2AError as error:
                # The record stands in for the card of a worker that has none.
                if not isinstance(error, errors.UnsupportedOperationError):
                    raise _problem_of(error) from None
        cards.publish(card, self._url, version, self._options.access)
        return card

    def events(self, method: str, params: Message, context: Message) -> AsyncGenerator[Message, None]:
        self.method = method
        # In A2A 0.3, the SDK comes here only after the response has begun.
        self._scope[ONLY_LISTENS] = method == "subscribe"
        events = self._events(method, params, context)
        self.push_async_callback(events.aclose)
        return events

    async def _events(self, method: str, params: Message, context: Message) -> AsyncGenerator[Message, None]:
        if method == "list_tasks" and not self._is_bridged:
            # The turn lasts until the client has the page, which bounds the memory of one user's pages.
            await self.enter_async_context(self._agent.lists)
        responses = self._client(method).stream(method, params, client_context(context))
        try:
            async with contextlib.aclosing(responses):
                async for response in responses:
                    if method == "get_extended_agent_card":
                        is_current = context.state["headers"]["a2a-version"].startswith("1")
                        version = wire.VERSION if is_current else cards.OLDER_VERSION
                        cards.publish(response, self._url, version, self._options.access)
                    yield wire.event_of(response)
                    if method in wire.STREAMS:
                        self._readers.release()
        except SerializeToJsonError as error:
            raise errors.InvalidParamsError(str(error)) from None
        except Exception as error:
            if isinstance(error, errors.A2AError) and not isinstance(error, A2AClientError):
                raise
            # The SDK would send the error's own text, which can name the relay's address.
            self.problem = _problem_of(error)
            data = error.data if isinstance(error, A2AClientError) else None
            kind = errors.InvalidParamsError if self.problem.status == 400 else errors.InternalError
            raise kind(self.problem.detail, {**(data or {}), "code": self.problem.code}) from None


def _problem_of(error: Exception) -> Problem:
    if isinstance(error, Problem):
        return error
    if isinstance(error.__cause__, PosthouseError):
        return Problem.of(error.__cause__)
    if isinstance(error, errors.A2AError):
        return Problem(502, "invalid_result", str(error))
    logger.error("an A2A request has failed in the gateway", exc_info=error)
    return Problem(500, "internal", "the gateway has failed: its operator finds the cause in the gateway's log")
