"""The official MCP client, of version 1 or 2, as kit/assistant.py drives it: a line of JSON each way."""

import asyncio
import contextlib
import json
import os
import sys
from typing import Any, Literal

import mcp
from mcp import types
from mcp.client.streamable_http import streamable_http_client


def transport(target):
    if isinstance(target, list):
        return mcp.stdio_client(mcp.StdioServerParameters(command=target[0], args=target[1:], env=dict(os.environ)))
    import httpx2

    client = httpx2.AsyncClient(headers={"Authorization": f"Bearer {target['token']}"}, timeout=60, trust_env=False)
    return streamable_http_client(target["url"], http_client=client)


def task_extension():
    from mcp.client.extension import ClientExtension, ResultClaim

    class Created(types.Result):
        result_type: Literal["task"]
        task_id: str
        status: str

    class Tasks(ClientExtension):
        identifier = "io.modelcontextprotocol/tasks"

        def claims(self):
            return [ResultClaim(result_type="task", model=Created, resolve=None)]

    return Tasks()


async def ask_task(session, verb, task):
    class Asked(types.Request[dict[str, Any], str]):
        name_param = "taskId"

    class Answer(types.Result, extra="allow"):
        pass

    return await session.send_request(Asked(method=f"tasks/{verb}", params={"taskId": task}), Answer)


async def connect(stack, target, has_tasks):
    """Returns the functions that the test may name."""
    if hasattr(mcp, "Client"):
        client = mcp.Client(transport(target), extensions=[task_extension()] * has_tasks)
        session = (await stack.enter_async_context(client)).session
        return {
            "list": session.list_tools,
            "call": lambda *given: session.call_tool(*given, allow_claimed=True),
            "task": lambda *given: ask_task(session, *given),
        }
    session = await stack.enter_async_context(mcp.ClientSession(*await stack.enter_async_context(transport(target))))
    capabilities = (await session.initialize()).capabilities
    return {
        "capabilities": lambda: asyncio.sleep(0, capabilities),
        "list": session.list_tools,
        "call": session.call_tool,
        "start": session.experimental.call_tool_as_task,
        "get": session.experimental.get_task,
        "cancel": session.experimental.cancel_task,
        "result": lambda task: session.experimental.get_task_result(task, types.CallToolResult),
    }


async def main():
    async with contextlib.AsyncExitStack() as stack:
        functions = await connect(stack, *json.loads(input()))
        while line := await asyncio.to_thread(sys.stdin.readline):
            name, arguments, seconds = json.loads(line)
            try:
                result = await asyncio.wait_for(functions[name](*arguments), seconds)
                print(result.model_dump_json(by_alias=True, exclude_none=True), flush=True)
            except Exception as error:
                code = getattr(getattr(error, "error", None), "code", None)
                print(json.dumps({"error": code, "content": [{"text": repr(error)}]}), flush=True)


asyncio.run(main())
