"""The methods and errors of the A2A binding. docs/specification/a2a-binding.md specifies it."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from a2a import types
from a2a.client.errors import A2AClientError, A2AClientTimeoutError
from a2a.utils.errors import A2A_ERROR_REASONS, JSON_RPC_ERROR_CODE_MAP, InternalError

from ...errors import PosthouseError
from .._bridge.wire import Json, OutcomeUnknown, state_name

# A message of Protocol Buffers, or another object of a2a-sdk.
Message = Any

VERSION = "1.0"
# Only these service parameters of a gateway's user reach an agent.
USER_PARAMETERS = ("a2a-version", "a2a-extensions")
# The code of an unknown outcome. A2A has none, and does not use this one of JSON-RPC's server errors.
OUTCOME_UNKNOWN = -32000
# The code of a conversation whose worker is gone, at a skill with the tag `session`.
SESSION_LOST = -32099
# Seconds of silence after which a worker shows that a message's stream is alive.
HEARTBEAT_SECONDS = 30.0
HEARTBEAT = {"heartbeat": True}

_STATE = types.TaskState
TERMINAL_STATES = frozenset(
    {_STATE.TASK_STATE_COMPLETED, _STATE.TASK_STATE_FAILED, _STATE.TASK_STATE_CANCELED, _STATE.TASK_STATE_REJECTED}
)
RUNNING_STATES = frozenset({_STATE.TASK_STATE_SUBMITTED, _STATE.TASK_STATE_WORKING})

_ERROR_INFO = "type.googleapis.com/google.rpc.ErrorInfo"
_ERRORS = {code: kind for kind, code in JSON_RPC_ERROR_CODE_MAP.items()}


class Method(NamedTuple):
    # The request handler's method. The public card has none.
    handler: str
    request: Any
    response: Any


# By the name of the client's method.
METHODS = {
    "send_message": Method("on_message_send", types.SendMessageRequest, types.SendMessageResponse),
    "send_message_streaming": Method("on_message_send_stream", types.SendMessageRequest, types.StreamResponse),
    "subscribe": Method("on_subscribe_to_task", types.SubscribeToTaskRequest, types.StreamResponse),
    "get_task": Method("on_get_task", types.GetTaskRequest, types.Task),
    "list_tasks": Method("on_list_tasks", types.ListTasksRequest, types.ListTasksResponse),
    "cancel_task": Method("on_cancel_task", types.CancelTaskRequest, types.Task),
    "get_agent_card": Method("", types.GetExtendedAgentCardRequest, types.AgentCard),
    "get_extended_agent_card": Method("on_get_extended_agent_card", types.GetExtendedAgentCardRequest, types.AgentCard),
    "create_task_push_notification_config": Method(
        "on_create_task_push_notification_config", types.TaskPushNotificationConfig, types.TaskPushNotificationConfig
    ),
    "get_task_push_notification_config": Method(
        "on_get_task_push_notification_config",
        types.GetTaskPushNotificationConfigRequest,
        types.TaskPushNotificationConfig,
    ),
    "list_task_push_notification_configs": Method(
        "on_list_task_push_notification_configs",
        types.ListTaskPushNotificationConfigsRequest,
        types.ListTaskPushNotificationConfigsResponse,
    ),
    "delete_task_push_notification_config": Method(
        "on_delete_task_push_notification_config", types.DeleteTaskPushNotificationConfigRequest, None
    ),
}
SENDS = frozenset({"send_message", "send_message_streaming"})
# Only these methods need a slot.
WORK = SENDS | {"list_tasks"}
STREAMS = frozenset({"send_message_streaming", "subscribe"})
PUSH_METHODS = frozenset(name for name in METHODS if "push_notification" in name)
# These need the task's executor, which is in the memory of one replica.
NEEDS_EXECUTOR = SENDS | {"subscribe", "cancel_task"}


def task_id_of(message: Message) -> str:
    """The task that a request, a task or an event is about, or empty."""
    if isinstance(message, types.SendMessageRequest):
        message = message.message
    return str(getattr(message, "task_id", getattr(message, "id", "")))


def context_id_of(message: Message) -> str:
    return str(getattr(message.message if isinstance(message, types.SendMessageRequest) else message, "context_id", ""))


def needed_state(method: str, task_id: str, context_id: str) -> str:
    """Names the state that a request's replica must have, or is empty. Reading a task requires only its store."""
    if task_id:
        return state_name("stored" if method == "get_task" else "task", task_id)
    return state_name("context", context_id) if context_id else ""


def event_of(response: Message) -> Message:
    """The task, message or update inside a response. Any other response is returned as it is."""
    is_wrapper = isinstance(response, types.SendMessageResponse | types.StreamResponse)
    field = response.WhichOneof("payload") if is_wrapper else None
    return getattr(response, field) if field else response


def state_of(event: Message) -> int | None:
    return event.status.state if isinstance(event, types.Task | types.TaskStatusUpdateEvent) else None


def write_error(error: Message) -> Json:
    """The part for an ``A2AError``. A subclass has the code of its base."""
    kind = next((one for one in type(error).__mro__ if one in JSON_RPC_ERROR_CODE_MAP), InternalError)
    info = {
        "@type": _ERROR_INFO,
        "reason": A2A_ERROR_REASONS.get(kind, "UNKNOWN_ERROR"),
        "domain": "a2a-protocol.org",
        "metadata": json.loads(json.dumps(error.data or {}, default=str, skipkeys=True), parse_constant=str),
    }
    return {"error": {"code": JSON_RPC_ERROR_CODE_MAP[kind], "message": str(error), "data": [info]}}


def client_error(error: PosthouseError, task_id: str) -> Message:
    """The ``A2AError`` for a call that has failed."""
    outcome = "unknown" if isinstance(error, OutcomeUnknown) else None
    data = {"code": error.code, "outcome": outcome, "callId": error.call_id, "taskId": task_id}
    kind = A2AClientTimeoutError if error.code == "timeout" else A2AClientError
    return kind(str(error), {name: value for name, value in data.items() if value})


def read_error(fields: Json) -> Message:
    data = next((one.get("metadata") for one in fields.get("data", ()) if one.get("@type") == _ERROR_INFO), None)
    return _ERRORS.get(fields["code"], A2AClientError)(fields["message"], data or None)
