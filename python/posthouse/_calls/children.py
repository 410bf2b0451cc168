"""Starts the children of a lease's handler. The library records each in the call's state, and ends it with the call."""

from __future__ import annotations

from .. import _arguments
from .._agent.search import name_to_call
from .._backend import frames
from ..catalogue import FoundSkill
from ..child import ChildHandle
from ..question import QuestionHandler
from .calls import CallOptions, Calls, Delivery
from .payload import Value
from .questions import pass_up


class Children:
    """Lives in the agent's event loop."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def call(
        self,
        parent: int,
        skill: str | FoundSkill,
        request: Value,
        name: str,
        user: str | None,
        timeout: float | None,
        can_ask: bool,
        on_question: QuestionHandler | None,
    ) -> Delivery:
        options = CallOptions(timeout)
        if await self.record(parent, skill, name, options, user):
            return await self._handle(skill, options)._collect(None, on_question)
        options.on_question = on_question or (pass_up(options.key or "") if can_ask else None)
        return await self._calls.deliver(skill, request, options)

    async def submit(
        self,
        parent: int,
        skill: str | FoundSkill,
        request: Value,
        name: str,
        user: str | None,
        timeout: float | None,
        can_ask: bool,
    ) -> ChildHandle:
        options = CallOptions(timeout, answers_questions=can_ask)
        is_stored = await self.record(parent, skill, name, options, user)
        child = self._handle(skill, options)
        if not is_stored:
            _, child.id = await self._calls.store(skill, request, options)
        return child

    async def record(
        self,
        parent: int,
        skill: str | FoundSkill,
        name: str,
        options: CallOptions,
        user: str | None = None,
        *,
        is_key: bool = False,
        is_stored: bool = False,
    ) -> bool:
        """Makes the options those of the child with this name. Returns whether an earlier attempt has submitted it."""
        fields = frames.encode_child(
            parent=parent,
            queue=await self._calls.full_name(skill),
            name=_arguments.key(name, "name"),
            is_key=is_key,
            user="" if user is None else _arguments.text(user, "user"),
            inherits_user=user is None,
            is_stored=is_stored,
        )
        child = frames.ChildEvent((await self._calls._ask(frames.COMMAND_CHILD, fields)).fields)
        options.parent = parent
        options.key = child.key
        options.user = child.user
        options.is_per_user = child.is_per_user
        return child.is_stored

    def _handle(self, skill: str | FoundSkill, options: CallOptions) -> ChildHandle:
        return ChildHandle(
            self._calls, name_to_call(skill), options.key or "", options.key_user or None, options.parent
        )
