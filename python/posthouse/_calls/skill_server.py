"""Starts and stops all skills of one agent, with their hooks."""

from __future__ import annotations

import asyncio
import dataclasses
import inspect
import logging
from collections.abc import Callable

from .._agent.core import AgentCore
from .._agent.requests import Skill
from .._system.signals import TERMINATE
from .._typing.signature import Signature, docstring
from ..call import Handler
from ..errors import PosthouseError
from ..health import SkillHealth
from . import service as _service
from .calls import Calls
from .listing import Listing
from .request_check import RequestCheck
from .sigterm import SigtermListener
from .threads import in_thread
from .worker import HOOK_SECONDS, SkillOptions, Worker

logger = logging.getLogger("posthouse")

# A skill works without the registry, so a silent one delays the start no longer than this.
REGISTRY_SECONDS = 2.0
# The registry refuses an entry with more skills. The catalogue has them all.
REGISTRY_SKILLS = 256
# The tag of a registered skill that has the name to call it by.
QUEUE_TAG = "posthouse.queue"

Hook = Callable[[], object]


@dataclasses.dataclass(kw_only=True)
class OfferedSkill:
    handler: Handler
    options: SkillOptions
    listing: Listing
    signature: Signature
    on_start: Hook | None
    on_stop: Hook | None
    worker: Worker | None = None
    # The start hook has returned, so the stop hook is due.
    is_prepared: bool = False

    def complete_options(self) -> None:
        """Adds the record and the check of requests, once. This waits for the start, as it loads the library."""
        if self.options.list_fields:
            return
        request, result = self.signature.resolve(self.listing.name)
        schema = self.listing.input_schema
        try:
            check = RequestCheck(schema, request) if schema or request else None
        except ValueError as error:
            raise ValueError(f"the input_schema of the skill {self.listing.name} cannot be used: {error}") from None
        fields = self.listing.fields(docstring(self.handler), request, result)
        self.options = dataclasses.replace(self.options, list_fields=fields, check=check)

    async def start_service(self) -> None:
        if service := _service.make(self.handler, self.options.concurrency):
            self.options = dataclasses.replace(self.options, service=service)
            await service.start()

    async def stop_service(self) -> None:
        if self.options.service:
            await self.options.service.stop()

    def registry_entry(self, queue: str) -> Skill:
        """The registry can be open to everyone, so it never gets the docstring."""
        listing = self.listing
        return Skill(listing.name.rpartition("/")[2], listing.description or "", {**listing.tags, QUEUE_TAG: queue})


async def _run_hook(hook: Hook | None) -> None:
    if hook is None:
        return
    result = hook() if inspect.iscoroutinefunction(hook) else await in_thread(hook)
    if inspect.isawaitable(result):
        await result


class SkillServer:
    """A start and a stop each run in a task of their own. A stop cancels the start, and a start waits for the stop."""

    def __init__(self) -> None:
        # The fingerprints of the skills that were served, by their full names.
        self.fingerprints: dict[str, str] = {}
        self._skills: dict[str, OfferedSkill] = {}
        self._start_lock = asyncio.Lock()
        self._starting: asyncio.Task[None] | None = None
        self._stopping: asyncio.Task[None] | None = None
        self._is_closed = False

    def add(self, name: str, skill: OfferedSkill) -> None:
        if name in self._skills:
            raise ValueError(f"the agent has a skill {name!r} already")
        self._skills[name] = skill

    def _workers(self) -> list[Worker]:
        return [skill.worker for skill in list(self._skills.values()) if skill.worker]

    async def start(self, core: AgentCore, calls: Calls) -> None:
        """Starts the skills that have no live worker. If one cannot start, all stop."""
        if not self._skills:
            raise RuntimeError('the agent has no skill: decorate a handler with @agent.skill("NAME")')
        async with self._start_lock:
            if self._stopping:
                await asyncio.wait([self._stopping])
            if self._is_closed:
                return
            starting = self._starting = asyncio.create_task(self._start_all(core, calls))
            try:
                await asyncio.wait([starting])
                if not (starting.cancelled() and starting.cancelling()):
                    starting.result()
            except BaseException:
                await self._abort()
                raise
            finally:
                self._starting = None

    async def _start_all(self, core: AgentCore, calls: Calls) -> None:
        skills = self._skills.copy()
        for skill in skills.values():
            skill.complete_options()
        for skill in skills.values():
            if not skill.is_prepared:
                await _run_hook(skill.on_start)
                skill.is_prepared = True
                await skill.start_service()
        listed: list[Skill] = []
        for name, skill in skills.items():
            if skill.worker and skill.worker.exchange.is_over:
                await skill.worker.wait_until_stopped()
                skill.worker = None
            skill.worker = skill.worker or await calls.serve(name, skill.handler, skill.options)
            if skill.listing.is_listed and len(listed) < REGISTRY_SKILLS:
                listed.append(skill.registry_entry(skill.worker.skill))
        for worker in self._workers():
            await worker.wait_until_serving()
            if worker.serving.done():
                self.fingerprints[worker.skill] = worker.serving.result()
        try:
            if listed and core.settings.registration:
                await core.requests.register(listed, "", is_optional=True).run_async(REGISTRY_SECONDS)
        except PosthouseError as error:
            text = "%s: its skills can be called, but the registry does not list them: %s"
            logger.warning(text, core.settings.name, error)

    async def serve(self, core: AgentCore, calls: Calls, grace: float, sigterm: SigtermListener) -> None:
        """Serves until the workers have stopped, or one has failed."""

        async def drain_at_sigterm() -> None:
            await sigterm.wait()
            logger.info("%s: %s received, running calls get %g s to finish", core.settings.name, TERMINATE.name, grace)
            self._begin_stop(grace)

        watching = asyncio.create_task(drain_at_sigterm())
        try:
            await self.start(core, calls)
            if ends := [worker.ended for worker in self._workers()]:
                done, _ = await asyncio.wait(ends, return_when=asyncio.FIRST_EXCEPTION)
                for end in done:
                    end.result()
        finally:
            watching.cancel()
            await self._abort()

    async def close(self, grace: float) -> None:
        self._is_closed = True
        await asyncio.shield(self._begin_stop(grace))

    async def _abort(self) -> None:
        """Stops at once, but leaves a drain that is under way its grace period."""
        await asyncio.shield(self._stopping or self._begin_stop(0))

    def _begin_stop(self, grace: float) -> asyncio.Task[None]:
        for worker in self._workers():
            worker.drain(grace)
        if self._stopping is None:
            if self._starting:
                self._starting.cancel()
            self._stopping = asyncio.create_task(self._finish_stop(self._starting, grace))
            self._stopping.add_done_callback(self._forget_stop)
        return self._stopping

    def _forget_stop(self, _: object) -> None:
        self._stopping = None

    async def _finish_stop(self, starting: asyncio.Task[None] | None, grace: float) -> None:
        if starting:
            await asyncio.wait([starting], timeout=HOOK_SECONDS)
        # A start hook that swallows its cancellation lets further workers start, so all are told again.
        await asyncio.gather(*(worker.stop(grace) for worker in self._workers()))
        for name, skill in reversed(self._skills.copy().items()):
            skill.worker = None
            if skill.is_prepared:
                skill.is_prepared = False
                for hook in (skill.stop_service, skill.on_stop):
                    try:
                        async with asyncio.timeout(HOOK_SECONDS):
                            await _run_hook(hook)
                    except Exception:
                        logger.exception("the stop hook of %s has failed or timed out", name)

    def health(self, calls: Calls | None) -> dict[str, SkillHealth]:
        """Any thread may ask, also while the event loop is blocked."""
        reports = calls.port.health() if calls and self._workers() else {}
        problem = calls.lookup_problem() if calls and self._starting else ""

        def health_of(worker: Worker | None) -> SkillHealth:
            if self._stopping:
                return SkillHealth("draining", "the worker is stopping")
            if worker and (report := reports.get(worker.exchange.handle)):
                return SkillHealth(report.state, report.reason)
            if problem:
                return SkillHealth("disconnected", problem)
            if self._starting:
                return SkillHealth("starting", "the worker has not connected yet")
            if worker and worker.exchange.error:
                return SkillHealth("stopped", str(worker.exchange.error))
            return SkillHealth("stopped", "the skill is not being served")

        return {name: health_of(skill.worker) for name, skill in self._skills.copy().items()}
