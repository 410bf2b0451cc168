"""The A2A tasks and contexts whose executors are at this replica."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
from collections import OrderedDict
from collections.abc import Iterator

from a2a import types
from a2a.utils.errors import A2AError

from .._bridge.tables import Recent
from .._bridge.wire import state_name
from .wire import RUNNING_STATES, TERMINAL_STATES, Message, context_id_of, state_of, task_id_of

logger = logging.getLogger("posthouse")

# The tasks that a replica remembers without having seen their end. The one that was used longest ago is forgotten.
OPEN_TASKS = 10_000
CONTEXTS = 100_000
# Seconds between a draining replica's looks at a running task.
DRAIN_POLL_SECONDS = 0.2


@dataclasses.dataclass
class _OpenTask:
    # That of a request of the task's owner. Only with it does the store show the task.
    context: Message
    is_running: bool = True


def _key(task_id: str, context: Message) -> tuple[str, str]:
    return context.state["caller"].id, task_id


class LocalTasks:
    def __init__(self, request_handler: Message) -> None:
        self._handler = request_handler
        self._open: OrderedDict[tuple[str, str], _OpenTask] = OrderedDict()
        # The messages without a response yet, with their contexts. a2a-sdk writes a new task's id into the request.
        self._receiving: dict[int, tuple[Message, Message]] = {}
        # An entry for each subscription to a task of this replica.
        self._followed: list[tuple[str, str]] = []
        self._watcher: asyncio.Task[None] | None = None
        self._contexts: Recent[bool] = Recent(CONTEXTS)

    def has_context(self, name: str, owner: str) -> bool:
        return bool(self._contexts.get(state_name(name, owner)))

    def note_context(self, message: Message, owner: str) -> None:
        if context_id := context_id_of(message):
            self._contexts.put(state_name(state_name("context", context_id), owner), True)

    def has(self, task_id: str, context: Message) -> bool:
        return _key(task_id, context) in self._open or self.is_receiving(task_id, context)

    def is_receiving(self, task_id: str, context: Message) -> bool:
        """Whether a message for the task runs here, which the store may not show yet."""
        key = _key(task_id, context)
        return any(key == _key(task_id_of(one), its) for one, its in self._receiving.values())

    @contextlib.contextmanager
    def receiving(self, request: Message, context: Message) -> Iterator[None]:
        """Covers the time before a message's first response, which for a blocking request is its whole run."""
        self._receiving[id(request)] = (request, context)
        try:
            yield
        except asyncio.CancelledError:
            # The task goes on without its caller.
            if task_id := task_id_of(request):
                self._add(task_id, context)
            raise
        finally:
            del self._receiving[id(request)]

    @contextlib.contextmanager
    def following(self, task_id: str, context: Message) -> Iterator[None]:
        """Covers a subscription, so that a drain does not cut off the last events of a task that has ended."""
        self._followed.append(_key(task_id, context))
        try:
            yield
        finally:
            self._followed.remove(_key(task_id, context))

    def note(self, event: Message, context: Message, *, is_local: bool) -> None:
        """Learns from a response. ``is_local`` says that it has come from an executor at this replica."""
        if (state := state_of(event)) is None:
            return
        task_id = task_id_of(event)
        if state in TERMINAL_STATES:
            self._open.pop(_key(task_id, context), None)
        elif is_local:
            self._add(task_id, context)

    def _add(self, task_id: str, context: Message) -> None:
        key = _key(task_id, context)
        self._open[key] = _OpenTask(context)
        self._open.move_to_end(key)
        if len(self._open) > OPEN_TASKS:
            self._open.popitem(last=False)

    async def stored(self, task_id: str, context: Message) -> Message:
        """The task as this replica's store has it, or None."""
        try:
            return await self._handler.on_get_task(types.GetTaskRequest(id=task_id, tenant=context.tenant), context)
        except A2AError:
            return None

    def may_be_running(self) -> bool:
        """For a drain. A task runs on after its request, so the first call begins to watch the store."""
        running = [(task_id, task) for (_, task_id), task in self._open.items() if task.is_running]
        if running and (self._watcher is None or self._watcher.done()):
            self._watcher = asyncio.create_task(self._watch(running))
        return bool(running) or any(key not in self._open for key in self._followed)

    async def _watch(self, tasks: list[tuple[str, _OpenTask]]) -> None:
        for task_id, task in tasks:
            try:
                while state_of(stored := await self.stored(task_id, task.context)) in RUNNING_STATES:
                    await asyncio.sleep(DRAIN_POLL_SECONDS)
                self.note(stored, task.context, is_local=False)
            except Exception as error:
                logger.warning("the drain does not wait for the A2A task %s, which cannot be read: %r", task_id, error)
            task.is_running = False

    def close(self) -> None:
        if self._watcher:
            self._watcher.cancel()
