"""The A2A bridge's two clients, for one request of one user: within the gateway's limits, and without state."""

from __future__ import annotations

import contextlib
import dataclasses
import secrets
from collections.abc import AsyncGenerator

from a2a.utils import errors

from ...._calls.calls import CallOptions
from ...._calls.payload import Reader, Value
from ...._calls.port import Exchange
from ....errors import PosthouseError
from ....handle import CallHandle
from ....question import Question
from ..._a2a_bridge.client import SkillClient
from ..._a2a_bridge.plain_skill import PlainSkillClient
from ..._a2a_bridge.wire import Message, client_error
from ..._bridge.link import Link, Replica
from ..._bridge.tables import Recent
from ..._bridge.wire import state_name
from .. import subject
from ..options import Options
from ..plain.results import ResultReader
from ..problems import Problem
from ..raw_requests import refuse_raw_request
from ..user_agent import UserAgent
from .task_list import TaskList

# A receipt waits for this long at most, if its gateway is killed before it cancels the receipt.
RECEIPT_SECONDS = 60.0
# Workers' addresses are random, so a new one names no worker.
_ADDRESS_BYTES = 8


class _DecodingReader(ResultReader):
    def _decode(self, kind: int, data: bytes) -> Value:
        return Reader._decode(self, kind, data)


class Readers:
    """Makes a request's readers, one at a time. A large result has one of the user's turns until ``release``."""

    def __init__(self, agent: UserAgent, options: Options) -> None:
        self._turns = agent.large_results
        self._most = options.max_result_bytes
        self._last: ResultReader | None = None

    def make(self, exchange: Exchange, has_events: bool = False) -> Reader:
        self.release()
        self._last = _DecodingReader(exchange, self._most, self._turns, has_events)
        return self._last

    def release(self) -> None:
        if self._last:
            self._last.release()


class AgentClient(SkillClient):
    """Reaches a bridged agent. All users share one table of workers, so that one bound covers them."""

    def __init__(
        self, agent: UserAgent, skill: str, timeout: float, readers: Readers, homes: Recent[Replica | None]
    ) -> None:
        super().__init__(agent, skill, timeout)
        self._readers = readers
        self._homes = homes
        self._scope = state_name(skill, agent.user)

    def _link(self) -> Link:
        link = super()._link()
        link.make_reader = self._readers.make
        return link


class JobClient(PlainSkillClient):
    """Reaches an ordinary skill."""

    def __init__(self, agent: UserAgent, skill: str, timeout: float, options: Options, readers: Readers) -> None:
        super().__init__(agent, skill, timeout)
        self._user = agent
        self._job_seconds = options.timeout_seconds
        self._result_bytes = options.max_result_bytes
        self._readers = readers

    async def stream(self, method: str, request: Message, context: Message) -> AsyncGenerator[Message, None]:
        if method == "list_tasks":
            yield await self._list(request)
            return
        async with contextlib.aclosing(super().stream(method, request, context)) as responses:
            async for response in responses:
                yield response

    async def _list(self, query: Message) -> Message:
        try:
            with subject.noting_in(None):
                return await TaskList(self, self._user, self._skill, query).page(self._result_bytes)
        except PosthouseError as error:
            if error.code == "unimplemented":
                raise errors.UnsupportedOperationError("ListTasks requires a relay of version 0.5.0") from None
            raise client_error(error, "") from error

    async def submit(self, value: Value, options: CallOptions) -> None:
        await refuse_raw_request(self._user, await self._user.describe(self._skill), value)
        await super().submit(value, dataclasses.replace(options, timeout=self._job_seconds))

    def _receipt(self, digest: str) -> CallHandle:
        return self._user.handle(self._skill, f"a2a answer {digest}")

    async def is_spent(self, digest: str, question: Question) -> bool:
        return (await self._receipt(digest).status()).state != "unknown"

    async def spend(self, digest: str, question: Question) -> None:
        """Replicas share only the relay, so the message leaves a receipt there: a cancelled job with its key.

        The receipt is addressed to no worker, so it cannot run even if the gateway is killed before it cancels.

        If the gateway dies between the receipt and the answer, the question stays open and requires a new
        ``messageId``."""
        receipt = self._receipt(digest)
        options = CallOptions(RECEIPT_SECONDS, key=receipt.key, worker=secrets.token_hex(_ADDRESS_BYTES))
        with subject.noting_in(None):
            await self._user._calls.store(self._skill, None, options)
        await receipt.cancel()

    def reader(self, exchange: Exchange) -> Reader:
        return self._readers.make(exchange, has_events=True)

    def explain(self, error: PosthouseError) -> str:
        return Problem.of(error).detail
