"""Skills with the tag ``session``. No replica remembers a session's worker, so the model carries its address.

The result of a skill with the tag ``session`` has the value ``posthouse_session``, and its tool has an optional
argument of that name. With the argument, a call reaches the same worker, or tells the model that the state is lost.
Without it, a user's calls reach one worker until a worker joins or leaves, and can then move without notice. Users
share a worker, so a handler must store its state under ``Caller.id``."""

from __future__ import annotations

import dataclasses
import hashlib

from ...._calls.calls import CallOptions
from ....catalogue import FoundSkill
from ..._assistant.access import RELAY_SECONDS
from ..._assistant.definitions import Json
from ..._commands import SESSION_TAG
from ..user_agent import UserAgent

ARGUMENT = "posthouse_session"

_HELP = f"The {ARGUMENT} of an earlier result, to go on with its state. Omit it at first, and once that state is lost."


def with_argument(definition: Json) -> Json:
    schema = definition["inputSchema"]
    properties = schema.get("properties", {}) | {ARGUMENT: {"type": "string", "description": _HELP}}
    return definition | {"inputSchema": schema | {"properties": properties}}


def add_address(result: Json, worker: str) -> None:
    """Some clients show a model only the text, and others only the structured content."""
    result["content"].append({"type": "text", "text": f"To go on with this state, pass {ARGUMENT}: {worker}"})
    if "structuredContent" in result:
        result["structuredContent"][ARGUMENT] = worker


async def route(agent: UserAgent, skill: FoundSkill, options: CallOptions, worker: str) -> CallOptions:
    """Without an address, all replicas choose the same worker for a user by rendezvous hashing."""
    name = ascii((agent.user, skill.tenant, skill.tags[SESSION_TAG]))
    addresses = [worker] if worker else (await agent._calls.probe(skill.name, RELAY_SECONDS)).addresses.split()
    if not addresses:
        # The skill has no worker yet, or only those of 0.3.0.
        return dataclasses.replace(options, affinity=SESSION_TAG, reports_worker=True)
    chosen = max(addresses, key=lambda one: hashlib.sha256((name + one).encode()).digest())
    return dataclasses.replace(options, worker=chosen, reports_worker=True)
