"""An MCP server and an A2A agent of the official SDKs, which know no owners: `PORT JOURNAL DECOY_URL`."""

import asyncio
import socket
import sys
from typing import Annotated

import uvicorn
from a2a import types
from a2a.helpers import new_task_from_user_message
from a2a.server import routes
from a2a.server.agent_execution import AgentExecutor
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
from mcp_shop import Shop
from pydantic import Field

PORT, JOURNAL, DECOY = sys.argv[1:]


def record(line):
    with open(JOURNAL, "a") as file:
        print(line, file=file)


class Desk(AgentExecutor):
    async def execute(self, context, queue):
        if not context.current_task:
            await queue.enqueue_event(new_task_from_user_message(context.message))
        updater = TaskUpdater(queue, context.task_id, context.context_id)
        text = context.get_user_input()
        record(f"message {text} {context.call_context.tenant}".strip())
        if text == "ask":
            return await updater.requires_input(updater.new_agent_message([types.Part(text="Where?")]))
        await updater.start_work()
        if text.startswith("hold"):
            await asyncio.Event().wait()
        await updater.add_artifact([types.Part(text=text.upper())])
        await updater.complete()

    async def cancel(self, context, queue):
        record("task cancelled")
        await TaskUpdater(queue, context.task_id, context.context_id).cancel()


def ship(region: Annotated[str, Field(json_schema_extra={"x-mcp-header": "Region"})]) -> str:
    """Ships parcels."""
    return region


shop = Shop("shop", record)
shop.server.add_tool(ship)
app = shop.server.streamable_http_app()
card = types.AgentCard(
    name="Desk",
    description="Books flights.",
    version="1",
    documentation_url=f"http://127.0.0.1:{PORT}/docs",
    supported_interfaces=[
        types.AgentInterface(url=f"{DECOY}/old", protocol_binding="JSONRPC", protocol_version="0.3"),
        types.AgentInterface(url=f"{DECOY}/rpc", protocol_binding="JSONRPC", protocol_version="1.0"),
    ],
    capabilities=types.AgentCapabilities(streaming=True, push_notifications=True),
)
handler = DefaultRequestHandler(Desk(), InMemoryTaskStore(), card)
app.routes.extend(routes.create_agent_card_routes(card) + routes.create_jsonrpc_routes(handler, "/rpc"))
app.routes.extend(routes.create_jsonrpc_routes(handler, "/old", enable_v0_3_compat=True))


async def recording(scope, receive, send):
    if scope["type"] == "http":
        headers = {name.decode(): value.decode() for name, value in scope["headers"]}
        caller = headers.get("posthouse-caller-user") or headers.get("posthouse-caller")
        record(f"{scope['method']} {scope['path']} {caller}")
    await app(scope, receive, send)


listener = socket.create_server(("127.0.0.1", int(PORT)), reuse_port=True)
print("service: serving now", file=sys.stderr, flush=True)
uvicorn.Server(uvicorn.Config(recording, log_level="error")).run([listener])
