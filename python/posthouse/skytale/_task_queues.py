"""``send_task`` and ``serve_tasks`` over queues. Each worker has a queue of its own, so workers share no secret."""

from __future__ import annotations

import asyncio
import logging
import weakref
from collections.abc import Callable, Sequence
from typing import Any

from .. import _arguments
from .._agent.core import AgentCore
from .._agent.requests import FoundAgent
from .._calls.calls import CallOptions, Calls
from .._calls.listing import UNLISTED
from .._calls.worker import SkillOptions, Worker
from ..call import Call, HandlerError
from ..errors import CallError, PosthouseError, TransportError

logger = logging.getLogger("posthouse")

Parts = list[dict[str, Any]]

# Seconds until the relay deletes the queue of a worker that is gone.
IDLE_SECONDS = 3_600.0
# Seconds between two looks at whether the chosen worker is still there.
WATCH_SECONDS = 2.0
START_SECONDS = 10.0

_opened: weakref.WeakKeyDictionary[AgentCore, asyncio.Task[Calls]] = weakref.WeakKeyDictionary()


def as_parts(value: object) -> Parts:
    return [part for part in value if isinstance(part, dict)] if isinstance(value, list) else []


class TaskQueues:
    """Runs in the loop of ``run_blocking``."""

    def __init__(self, core: AgentCore, tenant: str) -> None:
        self._core = core
        self._tenant = tenant

    async def _calls(self) -> Calls:
        if self._core not in _opened:
            _opened[self._core] = asyncio.create_task(Calls.open(self._core.requests))
        return await asyncio.shield(_opened[self._core])

    def _name(self, peer_id: str) -> str:
        return f"{self._tenant}/tasks.{peer_id}"

    async def workers(self, agent: FoundAgent, end: float) -> int | None:
        """None: the agent takes tasks only in channels, or this one may ask it only there."""
        # A queue's key is pinned on first use, which is less than such an agent asks for.
        if self._core.settings.requires_verified:
            return None
        try:
            queue = await (await self._calls()).probe(self._name(agent.peer_id), _arguments.remaining(end))
        except PosthouseError as error:
            if isinstance(error, TransportError) or error.code == "closed":
                raise
            return None
        return queue.workers if queue.exists else None

    async def survey(self, agents: Sequence[FoundAgent], end: float) -> tuple[list[FoundAgent], list[FoundAgent]]:
        """The first agent whose queue has a worker, alone; else all that have a queue, and all that have none."""
        away: list[FoundAgent] = []
        older: list[FoundAgent] = []
        for agent in agents:
            if count := await self.workers(agent, end):
                return [agent], []
            (older if count is None else away).append(agent)
        return away, older

    async def send(self, agent: FoundAgent, others: Sequence[FoundAgent], parts: Parts, end: float) -> Parts:
        """Waits for the agent, and turns to another one while that is there and this one is not."""
        while True:
            call = asyncio.create_task(
                (await self._calls()).call(
                    self._name(agent.peer_id), list(parts), CallOptions(_arguments.remaining(end))
                )
            )
            try:
                if other := await self._watch(call, agent, others, end):
                    agent = other
                    continue
                return as_parts(await call)
            except CallError as error:
                # A worker of version 0.2.0 sends no data.
                reason = error.data or error
                failure = PosthouseError(f"runtime error: the task failed: {reason}", "task_failed")
                raise failure._of_call(error.call_id) from None
            finally:
                call.cancel()

    async def _watch(
        self, call: asyncio.Task[Any], agent: FoundAgent, others: Sequence[FoundAgent], end: float
    ) -> FoundAgent | None:
        while len(others) > 1 and not (await asyncio.wait([call], timeout=WATCH_SECONDS))[0]:
            if await self.workers(agent, end) == 0:
                for other in others:
                    if await self.workers(other, end) and not call.done() and other is not agent:
                        return other
        return None

    async def serve(self, work: Callable[[Parts], Parts], concurrency: int) -> Worker | None:
        """None: tasks can come only in channels."""
        if self._core.settings.requires_verified:
            return None

        def answer(call: Call) -> Parts:
            try:
                return work(as_parts(call.input))
            except Exception as error:
                reason = str(error) or type(error).__name__
                raise TaskFailed(reason, data=reason) from error

        options = SkillOptions(concurrency=concurrency, idle_life=IDLE_SECONDS, list_fields=UNLISTED)
        worker = await (await self._calls()).serve(self._name(self._core.peer_id), answer, options)
        try:
            await asyncio.wait_for(worker.wait_until_serving(), START_SECONDS)
        except TimeoutError:
            pass
        except PosthouseError as error:
            logger.info("tasks come in channels only: %s", error)
            return None
        return worker


class TaskFailed(HandlerError):
    """Carries the text of a worker's exception without its type."""
