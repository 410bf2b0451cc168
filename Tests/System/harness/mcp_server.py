"""An MCP server for `agentanycastd --mcp-proxy`, on the SDK of .venv-mcp/mcp-2."""

import os
import sys

from mcp.server import MCPServer

server = MCPServer("calculator", version="1.0")


@server.tool()
def add(a: int, b: int) -> int:
    """Adds two numbers."""
    return a + b


@server.tool()
def shout(text: str) -> str:
    """Says it loud."""
    return text.upper()


@server.tool()
def fail() -> str:
    """Always fails."""
    raise ValueError("no such luck")


@server.tool()
def quit() -> str:
    """Ends the server in the middle of a call."""
    os._exit(3)


print("pid", os.getpid(), file=sys.stderr, flush=True)
server.run("stdio")
