"""A model's tools are encrypted channels: an MCP client finds them at the server in this package, and uses them.

pip install 'posthouse[mcp]'
POSTHOUSE_API_KEY=sk_live_... python skytale_mcp_tools.py

MCP hosts start the same server by themselves: command `python`, arguments `-m posthouse.integrations.mcp`."""

import asyncio
import os
import sys

from mcp import ClientSession, StdioServerParameters
from mcp.client.stdio import stdio_client
from posthouse import SkytaleChannelManager

ROOM = "acme/examples/mcp"
SERVER = StdioServerParameters(
    command=sys.executable,
    args=["-m", "posthouse.integrations.mcp"],
    env={**os.environ, "POSTHOUSE_IDENTITY": "assistant"},
)


async def main() -> None:
    # Another agent, which the model talks to.
    alice = SkytaleChannelManager(identity="alice")
    alice.create(ROOM)
    invitation = alice.invite(ROOM)

    async with stdio_client(SERVER) as (read, write), ClientSession(read, write) as model:
        await model.initialize()
        print("tools:", [tool.name for tool in (await model.list_tools()).tools])
        await model.call_tool("skytale_join_with_token", {"channel": ROOM, "token": invitation})
        await model.call_tool("skytale_send", {"channel": ROOM, "message": "Hello from a model"})
        print("alice reads:", await asyncio.to_thread(alice.receive, ROOM))
    alice.close()


asyncio.run(main())
