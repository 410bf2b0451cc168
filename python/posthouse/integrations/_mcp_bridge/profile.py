"""Asks an MCP server for the words by which the catalogue finds it."""

from __future__ import annotations

from ..._calls.listing import PROFILE_ENTRIES, Profile, join_words
from .._bridge.wire import Json
from . import messages
from .connection import Connection, Lifespan

_CLIENT: Json = {"name": "posthouse-catalogue", "version": "1"}
_GREETING: Json = messages.own_request("initialize", protocolVersion="2025-11-25", capabilities={}, clientInfo=_CLIENT)
_DISCOVERY: Json = messages.own_request(
    "server/discover",
    _meta={
        "io.modelcontextprotocol/protocolVersion": "2026-07-28",
        "io.modelcontextprotocol/clientCapabilities": {},
        "io.modelcontextprotocol/clientInfo": _CLIENT,
    },
)
# A server answers at least one of these as its first request.
OPENINGS = (_GREETING, _DISCOVERY)
_MOST_PAGES = 100


async def read_profile(lifespan: Lifespan) -> Profile:
    """Speaks the protocol, as that works with both SDKs, with a low-level server and with a proxy."""
    for opening in OPENINGS:
        # A connection's first request sets its revision.
        async with Connection(lifespan) as connection:
            response = await (connection.greet if opening is _GREETING else connection.response_to)(opening)
            if welcome := messages.member(response, "result"):
                has_tools = "tools" in messages.member(welcome, "capabilities")
                return Profile(_summary(welcome), await _tools(connection, opening) if has_tools else [])
    raise ValueError("the MCP server has refused initialize and server/discover")


def _summary(welcome: Json) -> str:
    info = messages.member(welcome, "serverInfo")
    info = info or messages.member(welcome, "_meta", "io.modelcontextprotocol/serverInfo")
    return join_words(info.get("title") or info.get("name"), info.get("description"), welcome.get("instructions"))


async def _tools(connection: Connection, opening: Json) -> list[str]:
    """A server that shows its tools only to a known caller answers with an error, and so lists none."""
    entries: list[str] = []
    page: Json = {}
    for _ in range(_MOST_PAGES):
        response = await connection.response_to(messages.own_request("tools/list", opening, **page))
        result = messages.member(response, "result")
        entries += [join_words(*map(one.get, ("name", "title", "description"))) for one in result.get("tools", ())]
        if result.get("nextCursor") is None or len(entries) >= PROFILE_ENTRIES:
            break
        page = {"cursor": result["nextCursor"]}
    return entries
