"""A stdio server on either version of the MCP SDK, with state and questions. It notes each deletion in a file."""

import asyncio
import os
import sys

import pydantic
from mcp import types

try:
    from mcp.server import MCPServer
    from mcp.server.mcpserver import Context
except ImportError:
    from mcp.server.fastmcp import Context
    from mcp.server.fastmcp import FastMCP as MCPServer

server = MCPServer("asking", log_level="CRITICAL")


class Reason(pydantic.BaseModel):
    why: str


@server.tool(structured_output=False)
def pid() -> str:
    return str(os.getpid())


@server.tool(structured_output=False)
async def slow_pid() -> str:
    return await asyncio.sleep(0.5, pid())


@server.tool(structured_output=False)
async def delete(name: str, context: Context) -> str:
    with open(sys.argv[1], "a") as runs:
        print(name, os.getpid(), file=runs)
    reply = await context.elicit(f"Delete {name}?", Reason)
    return f"{name}: {reply.data.why if reply.action == 'accept' else reply.action}"


@server.tool()
def chart() -> types.CallToolResult:
    blocks = [{"type": "image", "data": "AAAA", "mimeType": "image/png"}, {"type": "text", "text": "Sales fell"}]
    return types.CallToolResult.model_validate({"content": blocks, "structuredContent": {"width": 800}})


server.run()
