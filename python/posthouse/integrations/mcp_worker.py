"""Runs a stdio MCP server as a worker, whose skills are the server's tools.

posthouse-mcp-worker git --read-only -- mcp-server-git --repository .
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import logging
import sys
from typing import Any

from ..agent import Agent
from ._commands import agent_name
from ._mcp_worker.options import Options, parse
from ._mcp_worker.process import Json, ServerLost
from ._mcp_worker.skills import ServedSkills, check_choice, choose
from ._mcp_worker.supervisor import Supervisor
from ._mcp_worker.tool import effect_of
from ._mcp_worker.users import UserServers
from ._toolkit.channel_tools import one_line
from ._worker_command import run

logger = logging.getLogger("posthouse")

# The pauses before the attempts to restart the shared server. After the last failure the worker exits.
RESTART_SECONDS = (0.25, 1, 2, 4, 8)


class _Worker:
    """Serves the tools, and restarts the shared server. The users' own servers outlive such a restart."""

    def __init__(self, options: Options) -> None:
        self._options = options
        self._shared = Supervisor(options)
        self._users = UserServers(options)
        # The last is the present one. The others finish the calls that run in users' servers.
        self._skills: list[ServedSkills] = []

    async def serve(self) -> None:
        options = self._options
        agent = None if options.only_lists else Agent(agent_name(options.name))
        tools = await self._shared.start()
        check_choice(tools, options)
        if agent is None:
            for name, tool in choose(tools, options).items():
                summary = str(tool.get("description") or "").strip().partition("\n")[0]
                print(name, effect_of(tool), one_line(summary), sep="\t")
            return
        # Each process of the shared server gets its own agent, whose new address ends the sessions of the last process.
        names: list[str] = []
        while True:
            skills = ServedSkills(await agent.open(), self._shared, self._users, options, names)
            self._skills = [*(one for one in self._skills if not one.is_closed), skills]
            logger.info("serving %s", ", ".join(await skills.start(tools)))
            cause = await self._until_lost(skills)
            skills.close(options.attempt_seconds)
            names = skills.names
            tools = await self._restart(cause)
            agent = Agent(agent_name(options.name))

    async def _until_lost(self, skills: ServedSkills) -> ServerLost:
        watching = asyncio.create_task(self._shared.watch(skills.publish))
        either: list[asyncio.Future[Any]] = [watching, skills.failure]
        try:
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
            if skills.failure.done():
                raise skills.failure.result()
            watching.result()
        except ServerLost as cause:
            return cause
        finally:
            watching.cancel()

    async def _restart(self, cause: ServerLost) -> list[Json]:
        """Returns the new server's tools. Raises ``ServerLost`` if the server cannot be restarted."""
        for pause in RESTART_SECONDS:
            logger.warning("%s; restarting it", cause)
            await self._shared.stop()
            await asyncio.sleep(pause)
            self._shared = Supervisor(self._options)
            try:
                return await self._shared.start()
            except ServerLost as error:
                cause = error
        raise ServerLost(f"{len(RESTART_SECONDS)} restarts in a row have failed: {cause}")

    async def stop(self) -> None:
        """Drains the skills, and only then stops the servers."""
        try:
            await asyncio.gather(*(one.close(self._options.grace_seconds) for one in self._skills))
        finally:
            await asyncio.gather(self._shared.stop(), self._users.stop())


async def _serve(options: Options, cleanup: contextlib.AsyncExitStack) -> None:
    worker = _Worker(options)
    cleanup.push_async_callback(worker.stop)
    await worker.serve()


def main() -> None:
    """Runs the program."""
    options = parse(sys.argv[1:])
    if isinstance(sys.stdout, io.TextIOWrapper):
        # On Windows a pipe has a legacy encoding, which lacks most characters that a description may have.
        sys.stdout.reconfigure(errors="backslashreplace")
    run("posthouse-mcp-worker", lambda cleanup: _serve(options, cleanup), options, ServerLost)


if __name__ == "__main__":
    main()
