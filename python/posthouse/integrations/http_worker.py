"""Serves an HTTP service as a skill: a plain endpoint, an MCP server or an A2A agent.

posthouse-http-worker quote --post http://127.0.0.1:8000/quote
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sys

from ..agent import Agent
from ..call import HandlerError
from ._commands import agent_name
from ._http_worker.options import Options, parse
from ._worker_command import run

logger = logging.getLogger("posthouse")

_PROGRAM = "posthouse-http-worker"


async def _serve(options: Options, cleanup: contextlib.AsyncExitStack) -> None:
    """The imports are late, so that ``--help`` needs no extra, and each protocol loads only its own SDK."""
    from ._http_worker.service import Service

    service = await cleanup.enter_async_context(contextlib.aclosing(Service(options)))
    name = options.identity or agent_name(options.name.rpartition("/")[2], options.credential_file)
    agent = await Agent(name, credential=options.credential_file).open()
    cleanup.push_async_callback(agent.close, options.grace_seconds)
    skill = await agent._calls.full_name(options.name, None)
    arguments = options.skill_arguments()
    if options.protocol == "mcp":
        from ._http_worker import mcp_server

        handler = await mcp_server.handler(service, options)
    elif options.protocol == "a2a":
        from ._http_worker import a2a_agent

        handler = await a2a_agent.handler(service, options, skill)
    else:
        from ._http_worker import post

        handler = (await cleanup.enter_async_context(contextlib.aclosing(post.PostSkill(service, options)))).handle
        arguments["retry"] = post.RETRY_POLICY
    agent.skill(options.name, **arguments)(handler)
    await agent.start()
    logger.info("serving %s", skill)
    # A cancelled `serve` would stop the running calls at once.
    await asyncio.shield(agent.serve(options.grace_seconds))


def main() -> None:
    """Runs the program."""
    options = parse(sys.argv[1:])
    try:
        run(_PROGRAM, lambda cleanup: _serve(options, cleanup), options, HandlerError)
    except ImportError as error:
        sys.exit(f"{_PROGRAM}: {error}: install the extra with `pip install 'posthouse[gateway]'`")


if __name__ == "__main__":
    main()
