"""Uses the MCP server of an agentanycastd as models' programs do, with either SDK of .venv-mcp: lists its tools, gives
a task to a skill, and waits for its result. A line of JSON for each way of speaking.
usage: mcp_client.py URL | COMMAND ..."""

import asyncio
import json
import os
import shlex
import sys
from typing import Any

import mcp
from mcp.client.stdio import StdioServerParameters, stdio_client

TASK = {"skill": "add", "message": '{"a": 19, "b": 23}'}


async def use(way: str, protocol: str, session: Any) -> None:  # noqa: ANN401
    async def call(tool: str, **arguments: object) -> dict[str, Any]:
        result = await session.call_tool(tool, arguments)
        return json.loads(result.content[0].text)

    tools = [tool.name for tool in (await session.list_tools()).tools]
    # A daemon that has just begun still connects to its peers.
    while (agents := await call("discover_agents", skill="add"))["agent_count"] == 0:
        await asyncio.sleep(0.05)
    task = await call("send_task_by_skill", **TASK)
    state = task
    while state["status"] in ("SUBMITTED", "WORKING"):
        await asyncio.sleep(0.02)
        state = await call("get_task_status", task_id=task["task_id"])
    print(json.dumps({"way": way, "protocol": protocol, "tools": tools, "agents": agents, "task": state}), flush=True)


def program() -> Any:  # noqa: ANN401
    words = shlex.split(sys.argv[1]) + sys.argv[2:]
    return stdio_client(StdioServerParameters(command=words[0], args=words[1:], env=dict(os.environ)))


async def now() -> None:
    for mode in ("legacy", "auto", "2026-07-28"):
        target = sys.argv[1] if sys.argv[1].startswith("http") else program()
        async with mcp.Client(target, mode=mode) as client:
            await use(mode, client.protocol_version, client)


async def before() -> None:
    from mcp.client.streamable_http import streamablehttp_client

    target = streamablehttp_client(sys.argv[1]) if sys.argv[1].startswith("http") else program()
    async with target as streams, mcp.ClientSession(*streams[:2]) as session:
        about = await session.initialize()
        await use("sdk 1", about.protocolVersion, session)


asyncio.run(asyncio.wait_for(now() if hasattr(mcp, "Client") else before(), 30))
