"""Keeps a gateway's users apart, even at an agent that knows no owners. A task belongs to the owner of its context."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import uuid
from collections.abc import AsyncGenerator

from a2a import types
from a2a.utils import errors

from . import context_ids, owners, wire
from .forwarder import UniformHandler, results_of
from .push_origins import PushOrigins
from .wire import Message

# A list from a store without owners covers so many of its pages, which have the newest tasks.
SCANNED_PAGES = 100
# Each task that a message refers to costs a read of the store.
MOST_REFERENCES = 100
# A2A specifies these sizes of a list's page.
_DEFAULT_PAGE_SIZE = 50
_LARGEST_PAGE_SIZE = 100
# A page token with this prefix names the last task of a filtered page.
_AFTER = "posthouse.after:"


class IsolatingHandler(UniformHandler):
    """Stands before a request handler. The requests of a caller that is not isolated pass unchanged."""

    def __init__(self, handler: Message, tenant: str, push_origins: PushOrigins, isolates_callers: bool) -> None:
        self._handler = handler
        self._tenant = tenant
        self._push_origins = push_origins
        self._isolates_callers = isolates_callers

    @property
    def task_store(self) -> Message:
        return getattr(self._handler, "task_store", None)

    @property
    def agent_card(self) -> Message:
        return getattr(self._handler, "agent_card", None)

    def _isolates(self, context: Message) -> bool:
        return self._isolates_callers or bool(context.state["caller"].user)

    def limit_card(self, card: Message, context: Message) -> Message:
        """The card without push notifications if this caller cannot have any. The change voids its signatures."""
        refuses_push = self._isolates(context) and not self._push_origins
        if refuses_push and card is not None and card.capabilities.push_notifications:
            card = copy.deepcopy(card)
            card.capabilities.push_notifications = False
            card.ClearField("signatures")
        return card

    def events(self, method: str, params: Message, context: Message) -> AsyncGenerator[Message, None]:
        return (self._isolate if self._isolates(context) else self._pass)(method, params, context)

    def _pass(self, method: str, params: Message, context: Message) -> AsyncGenerator[Message, None]:
        return results_of(method, getattr(self._handler, wire.METHODS[method].handler)(params, context))

    async def _isolate(self, method: str, params: Message, context: Message) -> AsyncGenerator[Message, None]:
        # A2A's tenant chooses among the agents behind one endpoint, and a skill is one agent.
        params.tenant = context.tenant = self._tenant
        if method == "get_extended_agent_card":
            yield self.limit_card(await self._handler.on_get_extended_agent_card(params, context), context)
        elif method == "list_tasks":
            yield await self._list(params, context)
        elif method == "get_task":
            yield _for_client(await self._own_task(params, context), context)
        else:
            await self._admit(method, params, context)
            async with contextlib.aclosing(self._pass(method, params, context)) as events:
                async for event in events:
                    yield _for_client(event, context)

    def _query(self, task_id: str) -> Message:
        return types.GetTaskRequest(id=task_id, tenant=self._tenant, history_length=0)

    async def _stored(self, query: Message, context: Message) -> Message:
        try:
            return await self._handler.on_get_task(query, context)
        except errors.TaskNotFoundError:
            return None

    async def _own_task(self, query: Message, context: Message) -> Message:
        task = await self._stored(query, context)
        if task is None or task.id != query.id or not _is_own(task, context):
            raise errors.TaskNotFoundError
        return task

    async def _admit(self, method: str, params: Message, context: Message) -> None:
        if method in wire.SENDS:
            await self._admit_message(params, context)
            return
        if method in wire.PUSH_METHODS:
            self._check_push(params)
        await self._own_task(self._query(wire.task_id_of(params)), context)

    def _check_push(self, params: Message) -> None:
        if not self._push_origins:
            raise errors.PushNotificationNotSupportedError("the agent's worker allows no origin for push notifications")
        if isinstance(params, types.TaskPushNotificationConfig) and not self._push_origins.allows(params.url):
            raise errors.InvalidParamsError("the agent's worker does not allow push notifications to this URL's origin")

    async def _admit_message(self, request: Message, context: Message) -> None:
        """Changes the request in place, because ``LocalTasks`` reads the new task's id from the same object."""
        message = request.message
        owner = context.state["caller"].id
        if request.configuration.HasField("task_push_notification_config"):
            config = request.configuration.task_push_notification_config
            self._check_push(config)
            config.task_id = message.task_id
            config.tenant = self._tenant
        if len(message.reference_task_ids) > MOST_REFERENCES:
            raise errors.InvalidParamsError(f"a message refers to at most {MOST_REFERENCES} tasks")
        for task_id in list(message.reference_task_ids):
            task = await self._stored(self._query(task_id), context)
            # A store with owners hides another user's task, but an executor can have its own data under that id.
            if task is None or not _is_own(task, context):
                message.reference_task_ids.remove(task_id)
        context_id = message.context_id and context_ids.for_agent(owner, message.context_id)
        if message.task_id:
            task = await self._own_task(self._query(message.task_id), context)
            if context_id not in ("", task.context_id):
                raise errors.InvalidParamsError("the message's context is not that of its task")
            context_id = task.context_id
        message.context_id = context_id or context_ids.generate(owner, uuid.uuid4())

    async def _list(self, query: Message, context: Message) -> Message:
        query = copy.deepcopy(query)
        query.context_id = query.context_id and context_ids.for_agent(context.state["caller"].id, query.context_id)
        page = None
        if not query.page_token.startswith(_AFTER) and not await self._shows_tasks_to_strangers(context):
            page = copy.deepcopy(await self._handler.on_list_tasks(query, context))
        if page is None or not all(_is_own(task, context) for task in page.tasks):
            page = await self._filtered_page(query, context)
        for task in page.tasks:
            task.CopyFrom(_for_client(task, context))
        return page

    async def _shows_tasks_to_strangers(self, context: Message) -> bool:
        """Lists the tasks of a user with a random name.

        The totals and page tokens of such a store tell of other users' tasks, even beside a page of one's own."""
        caller = context.state["caller"].with_user(uuid.uuid4().hex)
        changes = {"user": owners.user_of(caller), "state": {**context.state, "caller": caller}}
        query = types.ListTasksRequest(tenant=self._tenant, page_size=1, history_length=0)
        try:
            return bool((await self._handler.on_list_tasks(query, context.model_copy(update=changes))).tasks)
        except Exception:
            # A handler can refuse an unknown user in any way, and filtering is right for every store.
            return True

    async def _filtered_page(self, query: Message, context: Message) -> Message:
        size = query.page_size if query.HasField("page_size") else _DEFAULT_PAGE_SIZE
        if not 1 <= size <= _LARGEST_PAGE_SIZE or query.history_length < 0:
            raise errors.InvalidParamsError(f"pageSize must be 1 to {_LARGEST_PAGE_SIZE}, and historyLength at least 0")
        ids = await self._own_task_ids(query, context)
        last = query.page_token.removeprefix(_AFTER)
        if query.page_token and last not in ids:
            raise errors.InvalidParamsError("the page token is invalid or outdated: list again from the first page")
        rest = ids[ids.index(last) + 1 :] if query.page_token else ids
        token = _AFTER + rest[size - 1] if len(rest) > size else ""
        page = types.ListTasksResponse(page_size=size, total_size=len(ids), next_page_token=token)
        length = query.history_length if query.HasField("history_length") else None
        for task_id in rest[:size]:
            with contextlib.suppress(errors.TaskNotFoundError):
                read = types.GetTaskRequest(id=task_id, tenant=self._tenant, history_length=length)
                page.tasks.append(await self._own_task(read, context))
                if not query.include_artifacts:
                    page.tasks[-1].ClearField("artifacts")
        return page

    async def _own_task_ids(self, query: Message, context: Message) -> list[str]:
        scan = copy.deepcopy(query)
        scan.MergeFrom(types.ListTasksRequest(page_size=_LARGEST_PAGE_SIZE, history_length=0, include_artifacts=False))
        scan.page_token = ""
        ids: list[str] = []
        for _ in range(SCANNED_PAGES):
            page = await self._handler.on_list_tasks(scan, context)
            ids += [task.id for task in page.tasks if _is_own(task, context)]
            scan.page_token = page.next_page_token
            if not scan.page_token:
                break
            # A store in memory never suspends, and the worker's other requests must not wait for the whole scan.
            await asyncio.sleep(0)
        return list(dict.fromkeys(ids))


def _is_own(task: Message, context: Message) -> bool:
    return context_ids.for_client(context.state["caller"].id, task.context_id) is not None


def _for_client(event: Message, context: Message) -> Message:
    """The event with the client's id of its context. The agent may share the event, so a changed one is a copy."""
    if not (inner := wire.context_id_of(event)):
        return event
    outer = context_ids.for_client(context.state["caller"].id, inner)
    if outer is None:
        # An agent that recognises a repeated messageId could otherwise answer with another user's task.
        raise errors.InvalidAgentResponseError("the agent has not answered in the context of the request")
    if outer == inner:
        return event
    event = copy.deepcopy(event)
    holders = [event, *getattr(event, "history", ())]
    if wire.state_of(event) is not None:
        holders.append(event.status.message)
    for holder in holders:
        if holder.context_id == inner:
            holder.context_id = outer
    return event
