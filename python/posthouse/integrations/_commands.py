"""What the commands ``posthouse-mcp`` and ``posthouse-mcp-worker`` share."""

from __future__ import annotations

import argparse
from collections.abc import Callable

from .. import _arguments
from .._agent import credential as _credential
from .._agent import settings

# The longest life of a call.
WEEK_SECONDS = 7 * 86_400
# The tag of a skill that is the tool of an MCP server. Its value is the tool's name.
TOOL_TAG = "mcp.tool"
# The tag of a skill that keeps state in its worker. A tenant's skills with one value share that state.
SESSION_TAG = "session"
# The tag of a skill that bridges a whole server. Its value is `mcp` or `a2a`.
PROTOCOL_TAG = "protocol"
# The baggage of a caller that also wants the content blocks of an MCP tool's result that has structured content.
BLOCKS_BAGGAGE = "posthouse.mcp=content"
# The schema of the answers by which a caller refuses an MCP server's form.
REFUSALS = {"enum": ["decline", "cancel"]}


def agent_name(default: str, given_credential: _arguments.Path | None = None) -> str:
    """The name in the variables, else the credential's, in which the default replaces a ``*`` unless it fits."""
    if name := _arguments.setting(None, *settings.IDENTITY_VARIABLES):
        return name
    if (source := _credential.find(given_credential)) is None:
        return default
    credential = source.read()
    prefix = credential.info.agent.removesuffix("*")
    return credential.name or prefix + default.removeprefix(prefix)


def between(least: int, most: int) -> Callable[[str], int]:
    """The type of an option that is a whole number."""

    def parse(text: str) -> int:
        if not (text.isdecimal() and least <= int(text) <= most):
            raise argparse.ArgumentTypeError(f"{text!r} is not a whole number from {least} to {most}")
        return int(text)

    return parse


def word(text: str) -> str:
    """The type of an option that an unset variable must not switch off."""
    if not text.strip():
        raise argparse.ArgumentTypeError("the value is blank")
    return text.strip()
