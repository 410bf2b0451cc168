"""Binds the ids of MCP's tasks and the states of its questions to their callers, as the server sees only one client."""

from __future__ import annotations

import hmac
from collections.abc import Iterator
from typing import Any

from .._bridge.tables import Recent
from .._bridge.wire import Json, state_name
from .._mcp_bridge import messages

_SIGNATURE_BYTES = 16
_RELATED_TASK = ("_meta", messages.RESERVED + "related-task", "taskId")
# These are the places of task ids within `params` or `result`. A star is each item of a list.
_TASK_PATHS = (("taskId",), ("task", "taskId"), ("notifications", "taskIds", "*"), _RELATED_TASK)
_PATHS = [*(("task", path) for path in _TASK_PATHS), ("question", ("requestState",))]


class ForeignId(Exception):
    def __init__(self) -> None:
        super().__init__("this caller has no such task or request state")


def _spelling(name: str) -> str:
    """Go's decoder reads ``TASKID`` as ``taskId``, and pydantic can read ``task_id`` so."""
    return name.casefold().replace("_", "").replace("-", "")


def _places(value: object, path: tuple[str, ...]) -> Iterator[tuple[Any, Any]]:
    """Yields the container and the key of each value at the path."""
    container: Any = value
    keys: list[Any] = []
    if isinstance(value, list) and path[0] == "*":
        keys = list(range(len(value)))
    elif isinstance(value, dict):
        wanted = _spelling(path[0])
        keys = [name for name in value if _spelling(name) == wanted]
    for key in keys:
        # A lenient server could read ids from a value that should be a list, so such a value counts as one id.
        is_end = not path[1:] or (path[1] == "*" and not isinstance(container[key], list))
        if not is_end:
            yield from _places(container[key], path[1:])
        elif container[key] is not None:
            yield container, key


class SignedIds:
    """One connection's ids. A caller sees the server's id, a dot and a signature. The methods change their message."""

    def __init__(self, secret: bytes) -> None:
        self._secret = secret
        # The caller has begun or named these on this connection.
        self._known: Recent[bool] = Recent()

    def _sign(self, owner: str, kind: str, inner: str) -> str:
        signature = hmac.digest(self._secret, ascii((owner, kind, inner)).encode(), "sha256")
        return f"{inner}.{signature[:_SIGNATURE_BYTES].hex()}"

    def to_server(self, message: Json, owner: str) -> None:
        """Raises ``ForeignId``. The tasks in a client's response are its own, except for the related one."""
        for kind, path in [("task", _RELATED_TASK)] if messages.is_response(message) else _PATHS:
            for container, key in _places(message.get("params") or message.get("result"), path):
                outer = str(container[key])
                inner = outer.rpartition(".")[0]
                if not hmac.compare_digest(ascii(outer), ascii(self._sign(owner, kind, inner))):
                    raise ForeignId
                self._known.put(state_name(kind, outer), True)
                container[key] = inner

    def to_client(self, message: Json, owner: str, request: Json | None) -> bool:
        """Returns whether the caller may get the message, which has come on the stream of ``request``, if any.

        A server can announce and list the tasks of all its callers, so only a request's own answer grants an id."""
        method = request["method"] if request else messages.LISTEN
        body = messages.member(message, "result" if messages.is_response(message) else "params")
        if method == "tasks/list" and isinstance(tasks := body.get("tasks"), list):
            body["tasks"] = [task for task in tasks if self._sign_all(task, owner, grants=False)]
        if messages.is_request(message):
            # Any other task in a server's request is the client's.
            body = {"_meta": body.get("_meta")}
        grants = method != messages.LISTEN and not str(message.get("method")).startswith("notifications/tasks")
        return self._sign_all(body, owner, grants or "id" in message)

    def _sign_all(self, body: object, owner: str, grants: bool) -> bool:
        for kind, path in _PATHS:
            for container, key in _places(body, path):
                outer = container[key] = self._sign(owner, kind, str(container[key]))
                if not (grants or self._known.get(state_name(kind, outer))):
                    return False
                self._known.put(state_name(kind, outer), True)
        return True
