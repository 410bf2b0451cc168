"""Keeps the input of an ordinary call from passing as a request of a bridge's protocol.

A bridge of 0.3.0 has no tag, so it looks like an ordinary skill, and it takes all users for one caller.

So such an input, like ``{"method": "get_task"}``, is refused unless the skill has workers, and they and the queue's
node all run 0.4.0 or later."""

from __future__ import annotations

import json
import re

from ..._backend.frames import FORM_JSON
from ..._calls.payload import Encoded, Value
from ...catalogue import FoundSkill
from ...errors import PosthouseError, TransportError
from .._bridge.wire import unwrap
from .._commands import PROTOCOL_TAG
from .offer import RELAY_SECONDS
from .user_agent import UserAgent

# The A2A bridge of 0.3.0 has these methods. Its module would import a2a-sdk.
_A2A_METHOD = re.compile(
    r"send_message(_streaming)?|subscribe|(get|cancel)_task|list_tasks|get_(extended_)?agent_card"
    r"|(create|get|list|delete)_task_push_notification_configs?"
)


async def refuse_raw_request(agent: UserAgent, skill: FoundSkill, request: Value) -> None:
    """Raises ``bad_request`` if a bridge may read this input as a request. Every front calls this before a call."""
    if skill.tags.get(PROTOCOL_TAG) in ("mcp", "a2a"):
        if _has_bridge_form(request, with_any_method=True):
            text = "this agent would read the input as a request of its protocol: pass the input as text"
            raise PosthouseError(text, "bad_request")
    elif _has_bridge_form(request, with_any_method=False):
        try:
            queue = await agent._calls.probe(skill.name, RELAY_SECONDS)
        except TransportError as error:
            # A timeout would say that the skill may have run.
            raise TransportError(str(error), "unavailable") from error
        if queue.unaddressed or not queue.addresses:
            text = "an input in the form of a bridge's request requires running workers, all of version 0.4.0 or later"
            raise PosthouseError(text, "bad_request")


def _has_bridge_form(request: Value, *, with_any_method: bool) -> bool:
    if isinstance(request, Encoded):
        data = request.data
        # Each request that can run has a member `method`, whose letters may be escaped.
        if request.kind != FORM_JSON or not (b'"method"' in data or b"\\u006" in data or b"\\u0074" in data):
            return False
        try:
            request = json.loads(data, parse_int=len)
        except RecursionError:
            return True
    if not isinstance(request, dict):
        return unwrap(request) is not request
    if isinstance(mcp := request.get("request"), dict) and "method" in mcp and "id" in mcp:
        return True
    if with_any_method:
        return "method" in request
    return isinstance(method := request.get("method"), str) and bool(_A2A_METHOD.fullmatch(method))
