"""Keeps the served skills equal to the chosen tools of the server.

A pattern that matches no tool is an error. If a tool's name has characters that a skill's name cannot have, they
become ``_``, and a hash is appended. The tag ``mcp.server`` is the prefix, ``mcp.tool`` is the tool's name, and
``mcp.effect`` is ``read-only``, ``idempotent`` or ``any``. Without ``--stateless``, the tag ``session`` is the
prefix too.

The skills follow the server's tools at once if it announces a change, and otherwise within about a minute. A removed
tool is no longer listed, and its calls fail. A worker has at most 5,000 skills, including those of removed tools. It
does not serve resources, prompts, sampling, elicitation by URL, or tools that require MCP tasks."""

from __future__ import annotations

import asyncio
import functools
import hashlib
import logging
import re
from collections.abc import Sequence
from fnmatch import fnmatchcase

from ..._calls.worker import Worker
from ...agent import Agent
from ...errors import PosthouseError
from .options import Options
from .process import Json
from .supervisor import Supervisor
from .tool import ToolSkill, effect_of
from .users import UserServers

logger = logging.getLogger("posthouse")

# Each skill is a queue, of which a tenant has 16,384.
MOST_SKILLS = 5_000
SKILL_NAME_LENGTH = 128


def _matches(name: str, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)


def choose(tools: list[Json], options: Options) -> dict[str, Json]:
    """The tools to serve, by the names of their skills."""
    chosen: dict[str, Json] = {}
    for tool in sorted(tools, key=lambda one: str(one["name"])):
        is_wanted = _matches(tool["name"], options.tools or ["*"]) and not _matches(tool["name"], options.excluded)
        if not is_wanted or (options.is_read_only and effect_of(tool) != "read-only"):
            continue
        name = f"{options.name}-{tool['name']}"
        if len(name) > SKILL_NAME_LENGTH or not re.fullmatch(r"[\w.:-]+", name, re.ASCII):
            # The digest keeps apart the names that differ only in what is replaced or cut.
            digest = hashlib.sha256(ascii(name).encode()).hexdigest()[:8]
            stem = re.sub(r"[^\w.:-]", "_", name, flags=re.ASCII)
            name = f"{stem[: SKILL_NAME_LENGTH - len(digest) - 1]}-{digest}"
        chosen[name] = tool
    return chosen


def check_choice(tools: list[Json], options: Options) -> None:
    """A mistyped ``--exclude`` would serve the very tool that it was meant to withhold."""
    names = [tool["name"] for tool in tools]
    offered = f"the server's tools are: {', '.join(names) or 'none'}"
    for pattern in [*options.tools, *options.excluded]:
        if not any(fnmatchcase(name, pattern) for name in names):
            raise ValueError(f"no tool matches {pattern!r}; {offered}")
    if not (count := len(choose(tools, options))):
        raise ValueError(f"no tool is left to serve; {offered}")
    if count > MOST_SKILLS:
        raise ValueError(f"the server has {count} tools, and the limit is {MOST_SKILLS}: choose some with --tool")


class ServedSkills:
    """The skills of one process of the shared server. They have an open agent of their own, which ``close`` closes."""

    def __init__(
        self, agent: Agent, shared: Supervisor, users: UserServers, options: Options, earlier: Sequence[str]
    ) -> None:
        """``earlier`` are the skills of the server's last process. Those that this one lacks are unlisted."""
        self._agent = agent
        self._shared = shared
        self._users = users
        self._options = options
        # By the skill's name: its newest worker, and the definition that this serves.
        self._newest: dict[str, Worker] = {}
        self._definitions: dict[str, Json | None] = {name: {} for name in earlier}
        # These include replaced workers that are finishing their calls.
        self._running: set[Worker] = set()
        self._has_started = False
        self._closing: asyncio.Task[None] | None = None
        # Gets the error of a skill that has served and has stopped for good, as after a revocation.
        self.failure: asyncio.Future[BaseException] = asyncio.get_running_loop().create_future()

    @property
    def names(self) -> list[str]:
        return list(self._definitions)

    @property
    def is_closed(self) -> bool:
        return self._closing is not None and self._closing.done()

    async def start(self, tools: list[Json]) -> list[str]:
        """Returns the skills' full names once calls can come. Raises if a skill is refused at the first start."""
        is_restart = bool(self._definitions)
        await self.publish(tools)
        for worker in self._newest.values():
            try:
                await worker.wait_until_serving()
            except PosthouseError as error:
                if not is_restart or all(one.ended.done() for one in self._newest.values()):
                    raise
                logger.error("cannot serve %s: %s", worker.skill, error)
        self._has_started = True
        return [worker.skill for worker in self._newest.values() if worker.serving.done()]

    async def publish(self, tools: list[Json]) -> None:
        wanted: dict[str, Json | None] = {**dict.fromkeys(self._definitions), **choose(tools, self._options)}
        if len(wanted) > MOST_SKILLS:
            logger.warning(
                "%d new tools are not served: the limit is %d skills", len(wanted) - MOST_SKILLS, MOST_SKILLS
            )
        for name, definition in list(wanted.items())[:MOST_SKILLS]:
            if definition == self._definitions.get(name):
                continue
            if self._has_started:
                logger.info("the tool of the skill %s is %s", name, "new or changed" if definition else "gone")
            if earlier := self._newest.get(name):
                earlier.drain(self._options.attempt_seconds)
            skill = ToolSkill(name, definition, self._shared, self._users, self._options)
            worker = self._newest[name] = await self._agent._calls.serve(name, skill.handle, skill.skill_options())
            self._definitions[name] = definition
            self._running.add(worker)
            worker.ended.add_done_callback(functools.partial(self._note_end, worker))

    def _note_end(self, worker: Worker, ended: asyncio.Task[None]) -> None:
        self._running.discard(worker)
        if ended.cancelled() or (error := ended.exception()) is None or self.failure.done():
            return
        if worker.serving.done():
            self.failure.set_result(error)
        elif self._has_started:
            logger.error("cannot serve %s: %s", worker.skill, error)

    def close(self, grace: float) -> asyncio.Task[None]:
        """Accepts no more calls, and gives the running ones so many seconds. A second call can shorten that time."""
        for worker in self._running:
            worker.drain(grace)
        self._closing = self._closing or asyncio.create_task(self._close_after_calls())
        return self._closing

    async def _close_after_calls(self) -> None:
        await asyncio.gather(*(worker.wait_until_stopped() for worker in self._running))
        await self._agent.close()
