"""The gateway's agent as one user has it. Each front reaches the relay only through this view.

Invariant: every key, group and affinity key that leaves here is hashed with the user's name. So no request can name
another user's job, and no table of owners is required."""

from __future__ import annotations

import asyncio
import dataclasses
import hashlib

from ..._agent.requests import AgentRequests
from ..._agent.search import name_to_call
from ..._calls.calls import CallOptions, Calls
from ..._calls.methods import CallMethods
from ..._calls.payload import Value
from ..._calls.port import Event, Exchange, Port
from ..._calls.trace import ClientSpan
from ...catalogue import FoundSkill
from ...handle import CallHandle
from ...question import Question, QuestionHandler
from .offer import Offer, not_offered
from .unread import UnreadResults

# One user may have so many large results in the gateway's memory.
LARGE_RESULTS = 4


def key_of_user(user: str, key: str) -> str:
    """Stored jobs are found by this value, so its form must never change. A user's name has no NUL."""
    return hashlib.sha256(f"{user}\0{key}".encode(errors="surrogatepass")).hexdigest()


class UserCalls(Calls):
    def __init__(self, requests: AgentRequests, port: Port, offer: Offer, user: str) -> None:
        super().__init__(requests, port)
        self._offer = offer
        self._user = user
        self._unread = UnreadResults()

    def _own(self, key: str) -> str:
        return key_of_user(self._user, key)

    def _known_name(self, skill: str | FoundSkill) -> None:
        """No name is known without the offer, so each call passes ``_resolve`` and ``_open_call``."""

    async def _resolve(self, skill: str | FoundSkill, timeout: float | None) -> tuple[str, float]:
        name = name_to_call(skill)
        if "/" not in name:
            name = f"{await self._offer.own_tenant()}/{name}"
        if not await self._offer.admits(name):
            raise not_offered()
        return name, 0.0

    def _open_call(self, mode: int, name: str, options: CallOptions, span: ClientSpan | None) -> Exchange:
        own = dataclasses.replace(
            options,
            user=self._user,
            key=options.key and self._own(options.key),
            group=options.group and self._own(options.group),
            affinity=options.affinity and self._own(options.affinity),
        )
        return self._unread.watch(super()._open_call(mode, name, own, span))

    async def follow(
        self,
        mode: int,
        skill: str,
        key: str,
        wait: float | None,
        after: str = "",
        on_question: QuestionHandler | None = None,
    ) -> Exchange:
        return self._unread.watch(await super().follow(mode, skill, self._own(key), wait, after, on_question))

    async def status(self, skill: str, key: str, wait: float | None) -> Event:
        return await super().status(skill, self._own(key), wait)

    async def answer(self, skill: str, key: str, wait: float | None, question: Question, value: Value) -> None:
        await super().answer(skill, self._own(key), wait, question, value)

    async def cancel(self, skill: str, key: str, wait: float | None) -> bool:
        return await super().cancel(skill, self._own(key), wait)

    async def erase(self, skill: str, key: str, wait: float | None) -> bool:
        return await super().erase(skill, self._own(key), wait)


class UserAgent(CallMethods):
    """A front calls ``describe`` before it starts a call: a call of a misspelled skill would wait for a worker."""

    def __init__(self, requests: AgentRequests, port: Port, offer: Offer, user: str) -> None:
        if not user:
            raise ValueError("a request has reached a front without a user")
        self.user = user
        self.requests = requests
        self.large_results = asyncio.Semaphore(LARGE_RESULTS)
        self._offer = offer
        self._user_calls = UserCalls(requests, port, offer, user)

    @property
    def _calls(self) -> Calls:
        return self._user_calls

    def handle(self, skill: str | FoundSkill, key: str) -> CallHandle:
        return CallHandle(self._calls, name_to_call(skill), key)

    async def describe(self, skill: str | FoundSkill, *, timeout: float | None = None) -> FoundSkill:
        return await self._offer.find(await self._calls.full_name(skill, timeout))
