"""An MCP server for the tests of the bridge, in both versions of the SDK. As a program it is one replica."""

import asyncio
import contextlib
import contextvars
import json
import os
import sys
import time
import uuid
from typing import Annotated

import mcp
from mcp import types
from posthouse import Agent
from posthouse.integrations import mcp_skill
from pydantic import BaseModel

IS_SDK_2 = hasattr(mcp, "Client")
MODES = ("legacy", "auto") if IS_SDK_2 else ("legacy",)
McpError = mcp.MCPError if IS_SDK_2 else mcp.McpError
NOTE = "notes://today"
database = contextvars.ContextVar("database")

if IS_SDK_2:
    from mcp.server.mcpserver import Context, Elicit, MCPServer, Resolve
else:
    from mcp.server.fastmcp import Context
    from mcp.server.fastmcp import FastMCP as MCPServer


class Choice(BaseModel):
    colour: str


class TaskParams(types.RequestParams):
    taskId: str = ""  # noqa: N815 - the name on the wire


class Shop:
    """`record` gets a line for each thing that happens. `pay` and `price` return once `gate` is set."""

    def __init__(self, name, record):
        self.name = name
        self.record = record
        self.gate = asyncio.Event()
        self.server = MCPServer("shop", lifespan=self._lifespan, log_level="CRITICAL")
        self.core = getattr(self.server, "_lowlevel_server", None) or self.server._mcp_server
        for tool in (self.where, self.who, self.pay, self.ask, self.edit, self.block):
            self.server.add_tool(tool)
        self.server.add_tool(self.price, annotations=types.ToolAnnotations(idempotentHint=True))
        if IS_SDK_2:
            self._add_modern_parts()
        else:
            self.core.subscribe_resource()(self._subscribe)

    @contextlib.asynccontextmanager
    async def _lifespan(self, _):
        self.record(f"start {self.name}")
        database.set(self.name)
        yield
        self.record(f"stop {self.name}")

    async def where(self) -> str:
        return database.get()

    async def who(self) -> str:
        call = mcp_skill.current_call()
        return json.dumps([call.caller.tenant, call.caller.name, call.caller.is_verified, call.id])

    async def pay(self, item: str) -> str:
        self.record(item)
        try:
            await self.gate.wait()
        except asyncio.CancelledError:
            self.record(f"cancelled {item}")
            raise
        return self.name

    async def price(self, item: str, context: Context) -> str:
        await context.report_progress(1, 2)
        return await self.pay(item)

    async def block(self, seconds: float) -> str:
        self.record("blocked")
        time.sleep(seconds)
        return self.name

    async def ask(self, context: Context) -> str:
        if context.session.client_params.capabilities.elicitation is None:
            return "white"
        return f"{(await context.elicit('Which colour?', Choice)).data.colour} {self.name}"

    async def edit(self, context: Context, uris: list[str], mode: str) -> str:
        for uri in uris:
            await (context.session.send_resource_updated if mode == "legacy" else context.notify_resource_updated)(uri)
        return self.name

    async def _subscribe(self, *_):
        self.record(f"subscribed {self.name}")
        return types.EmptyResult()

    def _add_modern_parts(self):
        tasks = {}

        def which():
            return Elicit("Which colour?", Choice)

        @self.server.tool()
        def paint(choice: Annotated[Choice, Resolve(which)]) -> str:
            return f"{choice.colour} {self.name}"

        async def begin(*_):
            name = uuid.uuid4().hex
            tasks[name] = "working"
            return {"resultType": "task", "taskId": name}

        async def get(context, params):
            if params.taskId not in tasks:
                raise mcp.MCPError(-32602, "no such task", {"hint": [1, None]})
            if context.method == "tasks/cancel":
                tasks[params.taskId] = "cancelled"
            return {"status": tasks[params.taskId], "replica": self.name}

        async def ring(*_):
            self.record("rung")

        for method, handler in {"shop/begin": begin, "tasks/get": get, "tasks/cancel": get}.items():
            self.core.add_request_handler(method, TaskParams, handler)
        self.core.add_request_handler("resources/subscribe", types.SubscribeRequestParams, self._subscribe)
        self.core.add_notification_handler("notifications/shop/ring", types.NotificationParams, ring)


class Customer(contextlib.AsyncExitStack):
    """The official client. `changes` has the URIs of changed resources. Questions are answered once `may_answer`."""

    def __init__(self, transport, mode):
        super().__init__()
        self.mode = mode
        self.changes = []
        self.is_asked = asyncio.Event()
        self.may_answer = asyncio.Event()
        self.may_answer.set()
        self._transport = transport

    async def __aenter__(self):
        callbacks = {"elicitation_callback": self._answer, "message_handler": self._note}
        if self.mode == "legacy":
            streams = await self.enter_async_context(self._transport)
            self.client = await self.enter_async_context(mcp.ClientSession(*streams, **callbacks))
            self.capabilities = (await self.client.initialize()).capabilities
        else:
            self.client = await self.enter_async_context(mcp.Client(self._transport, **callbacks))
        return self

    async def _answer(self, *_):
        self.is_asked.set()
        await self.may_answer.wait()
        return types.ElicitResult(action="accept", content={"colour": "red"})

    async def _note(self, message):
        message = getattr(message, "root", message)
        if self.mode == "legacy" and isinstance(message, types.ResourceUpdatedNotification):
            self.changes.append(str(message.params.uri))

    async def call(self, tool, progress=None, **arguments):
        """The result's text, `unknown` for an unknown outcome, or the error."""
        try:
            return (await self.client.call_tool(tool, arguments, progress_callback=progress)).content[0].text
        except McpError as error:
            return (error.error.data or {}).get("posthouse", {}).get("outcome", error.error)

    def begin(self, tool, **arguments):
        return asyncio.create_task(self.call(tool, **arguments))

    def question(self):
        return self.begin("ask" if self.mode == "legacy" else "paint")

    async def edit(self, uris=(NOTE,)):
        return await self.call("edit", uris=list(uris), mode=self.mode)

    async def subscribe(self, uris=(NOTE,)):
        if self.mode == "legacy":
            await self.client.subscribe_resource(NOTE)
            return
        changes = await self.enter_async_context(self.client.listen(resource_subscriptions=list(uris)))

        async def read():
            async for change in changes:
                self.changes.append(change.uri)

        self.callback(asyncio.create_task(read()).cancel)


async def soon(condition, seconds=30):
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        await asyncio.sleep(0.02)
    return bool(condition())


async def main(journal):
    def record(line):
        with open(journal, "a") as file:
            print(line, file=file)

    async with Agent() as agent:
        shop = Shop(str(os.getpid()), record)
        agent.skill("shop", callers="*", requires_verified=False)(mcp_skill.handler(shop.server))
        await agent.start()
        record(f"serving {shop.name}")
        await agent.serve(grace=60)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
