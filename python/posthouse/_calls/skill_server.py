"""Starts and stops all skills of one agent, with their hooks."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import dataclasses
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
from .children import Children
from .listing import Listing
from .request_check import RequestCheck
from .sigterm import SigtermListener
from .threads import run_callback
from .worker import HOOK_SECONDS, SkillOptions, Worker

logger = logging.getLogger("posthouse")

# A skill works without the registry, so a silent one delays the start no longer than this.
REGISTRY_SECONDS = 2.0
# The registry refuses an entry with more skills. The catalogue has them all.
REGISTRY_SKILLS = 256
# The tag of a registered skill that has the name to call it by.
QUEUE_TAG = "posthouse.queue"
# Seconds for the running handlers of a skill that is defined again.
REPLACE_SECONDS = 10.0
# A skill works without a description, so a silent service delays the start no longer than this.
DESCRIBE_SECONDS = 5.0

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
        if service := _service.make(self.handler, self.options.concurrency, self.listing.tags):
            control_slots = self.options.control_slots or service.control_slots
            self.options = dataclasses.replace(self.options, service=service, control_slots=control_slots)
            await service.start()
            if self.listing.is_listed:
                await self._complete_record(service)

    async def _complete_record(self, service: _service.Service) -> None:
        """``listing`` stays as the program has written it, for the registry and for the next start."""
        listing = self.listing.with_tags(service.tags)
        text = docstring(self.handler)
        if listing.description is None and not text:
            try:
                async with asyncio.timeout(DESCRIBE_SECONDS):
                    listing = listing.with_profile(await service.describe())
            except Exception as error:
                logger.warning("the catalogue omits the description of the skill %s: %r", listing.name, error)
        fields = listing.fields(text, *self.signature.resolve(listing.name))
        self.options = dataclasses.replace(self.options, list_fields=fields)

    async def stop_service(self) -> None:
        if self.options.service:
            await self.options.service.stop()

    def registry_entry(self, queue: str) -> Skill:
        """The registry can be open to everyone, so it never gets the docstring."""
        listing = self.listing
        return Skill(listing.name.rpartition("/")[2], listing.description or "", {**listing.tags, QUEUE_TAG: queue})


async def _run_hook(hook: Hook | None) -> None:
    if hook is not None:
        await run_callback(hook)


async def _release(skill: OfferedSkill) -> None:
    """Runs the stop hooks of a skill whose worker has stopped."""
    skill.worker = None
    if skill.is_prepared:
        skill.is_prepared = False
        for hook in (skill.stop_service, skill.on_stop):
            try:
                async with asyncio.timeout(HOOK_SECONDS):
                    await _run_hook(hook)
            except Exception:
                logger.exception("the stop hook of %s has failed or timed out", skill.listing.name)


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
        # Earlier definitions of skills, until they have stopped.
        self._replaced: list[OfferedSkill] = []
        # The arguments and the context of the last start, until a stop begins.
        self._served: tuple[AgentCore, Calls, contextvars.Context] | None = None
        # The latest start for a new definition, and the event that tells `serve` of it.
        self._restart: asyncio.Task[None] | None = None
        self._redefined = asyncio.Event()
        # The error has stopped all skills since the last start, so `serve` raises it.
        self._restart_error: Exception | None = None

    def renewed(self) -> SkillServer:
        """A server with the same skills, which has started none and is bound to no event loop."""
        server = SkillServer()
        server.fingerprints = self.fingerprints
        for name, skill in self._skills.items():
            server._skills[name] = dataclasses.replace(skill, worker=None, is_prepared=False)
        return server

    def shares_a_skill(self, other: SkillServer) -> bool:
        """Whether this server runs a skill that the other one has too."""
        return bool(self._served) and not self._skills.keys().isdisjoint(other._skills)

    def add(self, name: str, skill: OfferedSkill) -> None:
        """Any thread may call this. A skill that is being served restarts with its new definition."""
        earlier = self._skills.get(name)
        self._skills[name] = skill
        if earlier is None:
            return
        before, after = (getattr(one.handler, "__name__", type(one.handler).__name__) for one in (earlier, skill))
        # Two functions under one skill's name may be a mistake.
        level = logging.INFO if before == after else logging.WARNING
        logger.log(level, "the skill %s is defined again: its handler %s replaces %s", name, after, before)
        if not (earlier.is_prepared or self._starting):
            return
        self._replaced.append(earlier)
        if served := self._served:
            loop = served[1].port.loop
            if asyncio._get_running_loop() is loop:
                return self._begin_restart()
            # The loop may have been closed.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(self._begin_restart)

    def _begin_restart(self) -> None:
        if not self._served:
            return
        core, calls, context = self._served
        # The program's next call must not reach the earlier handler.
        for skill in self._replaced:
            if skill.worker:
                skill.worker.drain(REPLACE_SECONDS)
        self._restart = asyncio.create_task(self._start_again(core, calls), context=context.copy())
        self._redefined.set()

    async def _start_again(self, core: AgentCore, calls: Calls) -> None:
        try:
            await self.start(core, calls, is_restart=True)
        except Exception as error:
            self._restart_error = error
            logger.exception("a skill's new definition cannot start, so all skills have stopped")

    def _all(self) -> list[OfferedSkill]:
        return [*self._replaced, *self._skills.values()]

    def _workers(self) -> list[Worker]:
        return [skill.worker for skill in self._all() if skill.worker]

    async def start(self, core: AgentCore, calls: Calls, is_restart: bool = False) -> None:
        """Starts the skills that have no live worker. If one cannot start, all stop."""
        if not self._skills:
            raise RuntimeError('the agent has no skill: decorate a handler with @agent.skill("NAME")')
        async with self._start_lock:
            if self._stopping:
                await asyncio.wait([self._stopping])
            if self._is_closed or (is_restart and not self._served):
                return
            self._served = (core, calls, contextvars.copy_context())
            self._restart_error = None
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
        while self._replaced:
            if worker := self._replaced[0].worker:
                await worker.stop(REPLACE_SECONDS)
            await _release(self._replaced[0])
            del self._replaced[0]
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
            skill.worker = skill.worker or await calls.serve(name, skill.handler, skill.options, Children(calls))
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
            self._redefined.clear()
            await self.start(core, calls)
            while await self._wait_for_redefinition():
                self._redefined.clear()
                if self._restart:
                    await asyncio.shield(self._restart)
            if self._restart_error:
                raise self._restart_error
        finally:
            watching.cancel()
            await self._abort()

    async def _wait_for_redefinition(self) -> bool:
        """Returns False once the workers have stopped, and raises the first one's failure."""
        if not (ends := [worker.ended for worker in self._workers()]):
            return self._redefined.is_set()
        ending = asyncio.create_task(asyncio.wait(ends, return_when=asyncio.FIRST_EXCEPTION))
        redefining = asyncio.create_task(self._redefined.wait())
        try:
            await asyncio.wait([ending, redefining], return_when=asyncio.FIRST_COMPLETED)
        finally:
            ending.cancel()
            redefining.cancel()
        if self._redefined.is_set():
            return True
        for end in ending.result()[0]:
            end.result()
        return False

    async def close(self, grace: float) -> None:
        self._is_closed = True
        await asyncio.shield(self._begin_stop(grace))

    async def _abort(self) -> None:
        """Stops at once, but leaves a drain that is under way its grace period."""
        await asyncio.shield(self._stopping or self._begin_stop(0))

    def _begin_stop(self, grace: float) -> asyncio.Task[None]:
        self._served = None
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
        for skill in reversed(self._all()):
            await _release(skill)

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
