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
from ._mcp_worker.process import ServerLost
from ._mcp_worker.skills import ServedSkills, check_choice, choose
from ._mcp_worker.supervisor import Supervisor
from ._mcp_worker.tool import effect_of
from ._toolkit.channel_tools import one_line
from ._worker_command import run

logger = logging.getLogger("posthouse")


async def _serve(options: Options, cleanup: contextlib.AsyncExitStack) -> None:
    agent = None if options.only_lists else Agent(agent_name(options.name))
    server = Supervisor(options)
    cleanup.push_async_callback(server.stop)
    tools = await server.start()
    check_choice(tools, options)
    if agent is None:
        for name, tool in choose(tools, options).items():
            summary = str(tool.get("description") or "").strip().partition("\n")[0]
            print(name, effect_of(tool), one_line(summary), sep="\t")
        return
    # Each process of the server gets an agent of its own, whose new address ends the sessions of the last process.
    of_process = await cleanup.enter_async_context(contextlib.AsyncExitStack())
    names: list[str] = []
    while True:
        await of_process.enter_async_context(agent)
        skills = ServedSkills(agent._calls, server, options, names)
        of_process.push_async_callback(skills.stop)
        logger.info("serving %s", ", ".join(await skills.start(tools)))
        cause = await _until_lost(server, skills, of_process)
        await of_process.aclose()
        names = skills.names
        tools = await server.restart(cause)
        agent = Agent(agent_name(options.name))


async def _until_lost(server: Supervisor, skills: ServedSkills, cleanup: contextlib.AsyncExitStack) -> ServerLost:
    supervising = asyncio.create_task(server.run(skills.publish))
    cleanup.callback(supervising.cancel)
    either: list[asyncio.Future[Any]] = [supervising, skills.failure]
    await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
    if skills.failure.done():
        raise skills.failure.result()
    return supervising.result()


def main() -> None:
    """Runs the program."""
    options = parse(sys.argv[1:])
    if isinstance(sys.stdout, io.TextIOWrapper):
        # On Windows a pipe has a legacy encoding, which lacks most characters that a description may have.
        sys.stdout.reconfigure(errors="backslashreplace")
    run("posthouse-mcp-worker", lambda cleanup: _serve(options, cleanup), options, ServerLost)


if __name__ == "__main__":
    main()
