"""The official MCP client, of version 1 or 2, as harness/assistant.py drives it: a line of JSON each way."""

import asyncio
import contextlib
import functools
import importlib
import json
import os
import sys
from typing import Any, Literal

import mcp
from mcp import types
from mcp.client.streamable_http import streamable_http_client

httpx = importlib.import_module("httpx2" if hasattr(mcp, "Client") else "httpx")


class Balancer(httpx.AsyncHTTPTransport):
    """Sends requests to two replicas in turn. A reply, a notification or a GET avoids the last request's replica."""

    ports = ()

    async def use(self, *ports):
        self.ports = ports
        return types.Result()

    async def handle_async_request(self, request):
        if self.ports:
            request.url = request.url.copy_with(port=self.ports[0])
            if {"id", "method"} <= json.loads(request.content or "{}").keys():
                self.ports = self.ports[::-1]
        return await super().handle_async_request(request)


BALANCER = Balancer()


def transport(target):
    if isinstance(target, list):
        return mcp.stdio_client(mcp.StdioServerParameters(command=target[0], args=target[1:], env=dict(os.environ)))
    headers = {"Authorization": f"Bearer {target['token']}"}
    client = httpx.AsyncClient(headers=headers, timeout=60, trust_env=False, transport=BALANCER)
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


async def ask_task(session, verb, task, more=None):
    class Asked(types.Request[dict[str, Any], str]):
        name_param = "taskId"

    class Answer(types.Result, extra="allow"):
        pass

    return await session.send_request(Asked(method=f"tasks/{verb}", params={"taskId": task, **(more or {})}), Answer)


class User:
    def __init__(self):
        self.replies = []

    async def will_reply(self, *replies):
        self.replies = list(replies)
        return types.Result()

    async def fill(self, context, form):
        print("form:", form.model_dump_json(by_alias=True, exclude_none=True), file=sys.stderr, flush=True)
        if not self.replies:
            return types.ErrorData(code=-32603, message="the form cannot be shown")
        while "after" in (reply := self.replies.pop(0)):
            while not os.path.exists(reply["after"]):
                await asyncio.sleep(0.05)
        return types.ElicitResult(
            **({"action": reply} if isinstance(reply, str) else {"action": "accept", "content": reply})
        )


async def connect(stack, user, target, has_tasks, has_forms):
    """Returns the functions that the test may name."""
    forms = {"elicitation_callback": user.fill if has_forms else None}
    revision = isinstance(target, dict) and target.get("revision")
    if hasattr(mcp, "Client"):
        mode = revision or "auto"
        client = mcp.Client(transport(target), mode=mode, extensions=[task_extension()] * has_tasks, **forms)
        session = (await stack.enter_async_context(client)).session
        return {
            "list": session.list_tools,
            "call": functools.partial(session.call_tool, allow_claimed=True) if has_tasks else client.call_tool,
            "round": lambda name, given, more: session.call_tool(name, given, allow_input_required=True, **more),
            "task": lambda *given: ask_task(session, *given),
        }
    types.LATEST_PROTOCOL_VERSION = revision or types.LATEST_PROTOCOL_VERSION
    streams = await stack.enter_async_context(transport(target))
    session = await stack.enter_async_context(mcp.ClientSession(*streams[:2], **forms))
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
        user = User()
        functions = await connect(stack, user, *json.loads(input())) | {
            "will_reply": user.will_reply,
            "use": BALANCER.use,
        }
        while line := await asyncio.to_thread(sys.stdin.readline):
            name, arguments, seconds = json.loads(line)
            try:
                result = await asyncio.wait_for(functions[name](*arguments), seconds)
                print(result.model_dump_json(by_alias=True, exclude_none=True), flush=True)
            except Exception as error:
                code = getattr(getattr(error, "error", None), "code", None)
                print(json.dumps({"error": code, "content": [{"text": repr(error)}]}), flush=True)


asyncio.run(main())
