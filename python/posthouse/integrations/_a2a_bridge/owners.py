"""A verified caller's tasks belong to its id. Those that a worker of 0.3.0 has stored belong to its key.

All users of a gateway share its key, so a user's tasks always belong to the id."""

from __future__ import annotations

import copy

from a2a.auth.user import User
from a2a.utils.errors import A2AError

from ...call import Caller
from .tasks import LocalTasks
from .wire import Message

# A page token with this prefix continues the list of the key's tasks.
_KEY_PAGES = "posthouse.key:"


class CallingUser(User):  # type: ignore[misc]
    """Owns its tasks. The relay has authenticated its tenant, and it has proved its key."""

    def __init__(self, owner: str) -> None:
        self._owner = owner

    @property
    def is_authenticated(self) -> bool:
        return True

    @property
    def user_name(self) -> str:
        return self._owner


def user_of(caller: Caller) -> CallingUser:
    return CallingUser(caller.id) if caller.is_verified or caller.user else _user_of_key(caller)


def _user_of_key(caller: Caller) -> CallingUser:
    return CallingUser(f"{caller.tenant}/{caller.fingerprint}")


def _as_key(context: Message) -> Message:
    """The context with the caller's key as its user, or None if the caller has no other tasks under its key."""
    caller = context.state["caller"]
    if caller.user or not caller.is_verified:
        return None
    return context.model_copy(update={"user": _user_of_key(caller)})


async def find_task(tasks: LocalTasks, task_id: str, context: Message) -> Message:
    """Returns the stored task or None, and makes its owner the context's user."""
    task = await tasks.stored(task_id, context)
    if task is None and (older := _as_key(context)) and (task := await tasks.stored(task_id, older)):
        context.user = older.user
    return task


async def list_tasks(handler: Message, query: Message, context: Message) -> Message:
    """Lists the tasks of the caller's id, and after them those of its key."""
    if not (older := _as_key(context)):
        return await handler.on_list_tasks(query, context)
    is_later = query.page_token.startswith(_KEY_PAGES)
    own_query = copy.deepcopy(query)
    key_query = copy.deepcopy(query)
    own_query.page_token = "" if is_later else query.page_token
    key_query.page_token = query.page_token.removeprefix(_KEY_PAGES) if is_later else ""
    page = await handler.on_list_tasks(own_query, context)
    if is_later:
        del page.tasks[:]
        page.next_page_token = ""
    if (space := page.page_size - len(page.tasks)) > 0:
        key_query.page_size = space
    try:
        rest = await handler.on_list_tasks(key_query, older)
    except A2AError:
        if is_later:
            raise
        return page
    # A store whose owners are not users shows both of them the same tasks.
    if not rest.tasks or await LocalTasks(handler).stored(rest.tasks[0].id, context):
        return page
    page.total_size += rest.total_size
    if not page.next_page_token and (space > 0 or not page.tasks):
        page.tasks.extend(rest.tasks)
        page.next_page_token = rest.next_page_token and _KEY_PAGES + rest.next_page_token
    else:
        page.next_page_token = page.next_page_token or _KEY_PAGES
    return page
