"""The common parts of request handlers that pass each request on."""

from __future__ import annotations

import abc
import contextlib
from collections.abc import AsyncGenerator
from typing import Any

from a2a.client import ClientCallContext
from a2a.server.request_handlers import RequestHandler

from . import wire
from .wire import Message


def _unary(method: str) -> Any:  # noqa: ANN401
    async def handle(self: UniformHandler, params: Message, context: Message) -> Message:
        return [event async for event in self.events(method, params, context)][0]

    return handle


def _streaming(method: str) -> Any:  # noqa: ANN401
    def handle(self: UniformHandler, params: Message, context: Message) -> AsyncGenerator[Message, None]:
        return self.events(method, params, context)

    return handle


class UniformHandler(RequestHandler):  # type: ignore[misc]
    """A request handler whose methods all lead to ``events``."""

    @abc.abstractmethod
    def events(self, method: str, params: Message, context: Message) -> AsyncGenerator[Message, None]:
        """Yields a stream's events, or the one result of another request. The method is a key of ``wire.METHODS``."""

    on_message_send = _unary("send_message")
    on_message_send_stream = _streaming("send_message_streaming")
    on_subscribe_to_task = _streaming("subscribe")
    on_get_task = _unary("get_task")
    on_list_tasks = _unary("list_tasks")
    on_cancel_task = _unary("cancel_task")
    on_get_extended_agent_card = _unary("get_extended_agent_card")
    on_create_task_push_notification_config = _unary("create_task_push_notification_config")
    on_get_task_push_notification_config = _unary("get_task_push_notification_config")
    on_list_task_push_notification_configs = _unary("list_task_push_notification_configs")
    on_delete_task_push_notification_config = _unary("delete_task_push_notification_config")


def client_context(context: Message) -> Message:
    """Only the extensions pass. The SDK has converted the request to 1.0, and a transport states its own version."""
    extensions = ",".join(sorted(context.requested_extensions))
    return ClientCallContext(service_parameters={"A2A-Extensions": extensions} if extensions else {})


async def results_of(method: str, pending: Message) -> AsyncGenerator[Message, None]:
    """Reads what the method of a transport or a request handler has returned: a stream, or a coroutine."""
    if method not in wire.STREAMS:
        yield wire.event_of(await pending)
        return
    async with contextlib.aclosing(pending) as responses:
        async for response in responses:
            yield wire.event_of(response)
