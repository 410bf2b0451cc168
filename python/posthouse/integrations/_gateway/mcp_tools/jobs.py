"""An assistant's jobs for the time of one HTTP request."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Iterator

from ...._calls.calls import CallOptions, Calls
from ...._calls.payload import Value
from ...._calls.port import Exchange
from ....catalogue import FoundSkill
from ....errors import PosthouseError, TransportError
from ....question import Question
from ..._assistant.access import RELAY_SECONDS, AgentAccess
from ..._assistant.catalogue import Catalogue
from ..._assistant.jobs import Job, Jobs, Outcome, Unconfirmed
from ..._assistant.replies import Replies
from ..._commands import BLOCKS_BAGGAGE, SESSION_TAG, TOOL_TAG
from ..context import Gateway
from ..plain.results import TurnReader
from ..problems import Problem
from ..raw_requests import refuse_raw_request
from ..user_agent import UserAgent
from . import sessions

# During a drain, a call has so many seconds to end before the model gets its handle.
DRAIN_SECONDS = 2.0


class _UserAccess(AgentAccess):
    def __init__(self, agent: UserAgent) -> None:
        super().__init__(agent.requests)
        self._agent = agent

    async def calls(self) -> Calls:
        return self._agent._calls


@contextlib.contextmanager
def _before_the_call() -> Iterator[None]:
    """A timeout would tell the model that the skill may have run."""
    try:
        yield
    except TransportError as error:
        raise TransportError(str(error), "unavailable") from error


class RequestJobs(Jobs):
    """The jobs of one user. Each request has its own object, which is closed after the response.

    Attributes:
        key: The key by which any replica can cancel the job that this request starts, or empty.
        worker: The address that the model has given for a skill with a session, or empty.
        awaited: The job that this request waits for, once the relay has stored it.
    """

    _undelivered_reply = "The relay does not answer, so the user may be asked again."

    def __init__(self, gateway: Gateway, agent: UserAgent, catalogue: Catalogue, cancels_at_disconnect: bool) -> None:
        super().__init__(_UserAccess(agent), catalogue, gateway.options.timeout_seconds)
        self.key = ""
        self.worker = ""
        self.awaited: asyncio.Future[Job] = asyncio.get_running_loop().create_future()
        self._gateway = gateway
        self._agent = agent
        self._cancels_at_disconnect = cancels_at_disconnect
        self._result_bytes = gateway.options.max_result_bytes
        self._reader: TurnReader | None = None

    def close(self) -> None:
        for record in self._records.values():
            record.replies.close()
        if self._reader:
            self._reader.release()

    def for_user(self, error: Exception) -> Exception:
        if isinstance(error, Unconfirmed) or not isinstance(error, PosthouseError):
            return error
        detail = Problem.of(error).detail
        if str(error).removeprefix("runtime error: ").startswith(detail):
            return error
        return PosthouseError(detail, error.code)._of_call(error.call_id)

    @contextlib.asynccontextmanager
    async def withdrawable(self, job: Job) -> AsyncIterator[None]:
        async with super().withdrawable(job) if self._cancels_at_disconnect else contextlib.nullcontext():
            yield

    async def _start(self, job: Job, skill: FoundSkill, request: Value, wait: float, options: CallOptions) -> Outcome:
        await refuse_raw_request(self._agent, skill, request)
        # A task is cancelled by its id, and not by its request's.
        if self.key and wait:
            with _before_the_call():
                status = await self._agent.handle(skill, self.key).status(RELAY_SECONDS)
            # A client that reuses a request's id must not get the earlier result, so its job has the random key.
            if status.state == "unknown":
                strict = dataclasses.replace(options, strict_key=True)
                try:
                    return await super()._start(Job(skill.name, self.key), skill, request, wait, strict)
                except PosthouseError as error:
                    if error.code != "key_reused":
                        raise
        return await super()._start(job, skill, request, wait, options)

    async def _submit_in_session(self, job: Job, skill: FoundSkill, request: Value, options: CallOptions) -> None:
        if TOOL_TAG in skill.tags:
            options = dataclasses.replace(options, baggage=BLOCKS_BAGGAGE)
        if SESSION_TAG in skill.tags:
            with _before_the_call():
                options = await sessions.route(self._agent, skill, options, self.worker)
        await self._submit(job, request, options)

    async def _poll(self, job: Job, wait: float) -> Outcome:
        if wait:
            self.note_wait(job)
            poll = asyncio.create_task(super()._poll(job, min(wait, self._gateway.options.wait_seconds)))
            drain = asyncio.create_task(self._gateway.draining.wait())
            try:
                await asyncio.wait([poll, drain], return_when=asyncio.FIRST_COMPLETED)
                with contextlib.suppress(TimeoutError):
                    return await asyncio.wait_for(poll, DRAIN_SECONDS)
            finally:
                poll.cancel()
                drain.cancel()
        return await super()._poll(job, 0)

    def adopt(self, job: Job, replies: Replies) -> None:
        """Takes over the outcome of a reply that another request has delivered."""
        self._record(job).replies = replies

    def note_wait(self, job: Job) -> None:
        if not self.awaited.done():
            self.awaited.set_result(job)

    async def _collect(self, exchange: Exchange) -> Value:
        """A large result holds one of its user's turns until the client has it."""
        self._reader = TurnReader(exchange, self._result_bytes, self._agent.large_results)
        try:
            return await self._reader.whole()
        except BaseException:
            self._reader.release()
            raise

    async def _read(self, job: Job, wait: float) -> Outcome:
        if self._reader:
            self._reader.release()
        outcome = await super()._read(job, wait)
        if outcome.status == "completed" and self._reader and (worker := self._reader.exchange.worker):
            sessions.add_address(outcome.result, worker)
        return outcome

    async def progress(self, job: Job) -> Value:
        """The job's newest report. None if it has none, or if the relay does not answer."""
        try:
            return (await self._agent.handle(job.skill, job.key).status(RELAY_SECONDS)).progress
        except PosthouseError:
            return None

    async def still_asks(self, job: Job, question: Question) -> bool:
        """Only the relay knows of a reply that another replica has received."""
        try:
            status = await self._agent.handle(job.skill, job.key).status(RELAY_SECONDS)
        except PosthouseError:
            return True
        if status.state == "cancelled" and not self.replies(job).ending:
            self.replies(job).ending = "The user has not answered the skill's question."
        return status.question is not None and status.question.id == question.id
