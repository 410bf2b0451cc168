"""One run of a served agent, over all the attempts and questions of its call. It imports no framework.

An approval is ``{"kind": "approval", "message": ..., "tool": ..., "arguments": ...}``. Several questions are asked
one after the other, and a tool never finds their answers in ``current_call().answer``.

Each save sends the whole run. A run above 16 MiB, or with a value that its framework cannot serialise, goes on with
a warning but cannot ask. With ``resumable=False`` nothing is saved, tools make plain calls, and every attempt starts
again.

``run_options`` builds the context again for each attempt and each answer, sometimes twice. The adapter then restores
the run's changes to that context. It never restores an object that ``run_options`` shares between runs, or the inner
state of a library's objects.

A history gets each turn once, unless ``resumable`` is False, and leaves out a turn that fails or is cancelled. If a
finished turn is too large to save and its worker dies, the call fails with ``RunLost``. A skill with a history
refuses messages with the role ``assistant``."""

from __future__ import annotations

import asyncio
import dataclasses
import hashlib
import json
import logging
import uuid
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, NoReturn, Protocol, TypedDict

from ..._calls.payload import Value
from ...call import Call
from ...errors import PosthouseError
from ...question import Ask
from .tool_schemas import Schema

logger = logging.getLogger("posthouse")

YES_OR_NO: Schema = {"type": "boolean"}


class RunInterrupted(Exception):
    """A run has paused for a person, who cannot be asked. Its output so far must not pass for the result.

    The caller may answer no questions. Or the pause is no question, as with an external tool or a provider's
    checkpoint."""

    def __init__(self) -> None:
        super().__init__("the run has stopped for an approval or for more input, which a call cannot give")


class RunLost(Exception):
    """A run cannot be resumed, and starting it again would repeat its effects."""

    def __init__(self, cause: str) -> None:
        super().__init__(f"the run cannot be resumed: {cause}")


class RunPaused(Exception):
    """Unwinds a framework whose run has open questions."""


class OpenQuestion(TypedDict):
    # The key of the answer in `RunRecord.answers`.
    id: str
    value: Value
    schema: Schema | None


def approval(name: str, tool: str, arguments: Value, message: str = "") -> OpenQuestion:
    value = {"kind": "approval", "message": message or f"Run the tool {tool}?", "tool": tool, "arguments": arguments}
    return OpenQuestion(id=name, value=value, schema=YES_OR_NO)


def digest(*values: Value) -> str:
    return hashlib.sha256(json.dumps(values, sort_keys=True, default=repr).encode()).hexdigest()


class History(Protocol):
    """A conversation in a framework's store."""

    async def revision(self) -> str:
        """A text that changes with each stored turn."""

    async def store(self, turn: Value) -> None: ...


@dataclasses.dataclass
class RunRecord:
    """The call's state. Workers of later versions read it, so a field keeps its name and its meaning."""

    framework: str
    # The id is not the call's, which returns when a key is used again after its call has expired.
    id: str
    # The framework's own account of the run.
    checkpoint: dict[str, Value] = dataclasses.field(default_factory=dict)
    # In a stored record, the call's answer belongs to the first of these.
    questions: list[OpenQuestion] = dataclasses.field(default_factory=list)
    answers: dict[str, Value] = dataclasses.field(default_factory=dict)
    # Whether the call's last question was one of `questions`, and not a tool's own `Ask`.
    owns_answer: bool = False
    # By key: the skill of each tool's job that has asked and not ended.
    asking_jobs: dict[str, str] = dataclasses.field(default_factory=dict)
    # By key: the outcomes of the jobs of `step`, which the framework asks for again if it repeats that step.
    step: str = ""
    outcomes: dict[str, Value] = dataclasses.field(default_factory=dict)
    sessions: dict[str, str] = dataclasses.field(default_factory=dict)
    has_text: bool = False
    # The run's changes to its context, in the order in which a `SavedContext` applies them.
    context: list[dict[str, Value]] = dataclasses.field(default_factory=list)
    # The result, the turn for the history, and the history's revision before that turn. Empty: too large to save.
    ending: dict[str, Value] | None = None


class ServedRun:
    """Lives in the event loop of the call's handler."""

    def __init__(self, call: Call[Any], framework: str, is_resumable: bool, accepts_messages: bool) -> None:
        self.call = call
        self.accepts_messages = accepts_messages
        self.can_save = is_resumable and call.can_save
        self.can_ask = self.can_save and call.can_ask
        self.loop = asyncio.get_running_loop()
        # Waits until the text so far is sent, as a saved state settles only the parts before it.
        self.flush: Callable[[], Awaitable[None]] | None = None
        # These functions bring the record up to date before it is stored.
        self.before_saving: list[Callable[[], None]] = []
        # These functions raise `RunLost` if the run could not be resumed from the record.
        self.before_asking: list[Callable[[], None]] = []
        self._saving = asyncio.Lock()
        self._requested_saves = 0
        self._finished_saves = 0
        self._is_saved = True
        self.record = self._load(framework, is_resumable)
        if self.record.questions:
            # A tool's own `Ask` stores `call.state` again, and its answer must not settle one of these questions.
            call.state["questions"] = []
            self.record.answers[self.record.questions.pop(0)["id"]] = call.answer
            self.record.owns_answer = True
        if self.record.owns_answer:
            call.answer = None

    def leave_answer_to_tool(self) -> None:
        """Prepares ``call.state`` for a tool's own ``Ask``."""
        if self.record.owns_answer and isinstance(self.call.state, dict):
            self.call.state["owns_answer"] = False

    def _load(self, framework: str, is_resumable: bool) -> RunRecord:
        state = self.call.state
        if state is None:
            is_derived = is_resumable and not self.can_save
            return RunRecord(framework, digest(self.call.id, self.call.input)[:32] if is_derived else uuid.uuid4().hex)
        if not (isinstance(state, dict) and state.get("framework") == framework and is_resumable):
            raise RunLost("another kind of handler has saved the call's state")
        return RunRecord(**{one.name: state[one.name] for one in dataclasses.fields(RunRecord) if one.name in state})

    @property
    def conversation(self) -> str | None:
        """The id of the caller's conversation. Only a group runs its turns in order, so a call without one has none."""
        return digest(self.call.skill, self.call.caller.id, self.call.group) if self.call.group else None

    def add_questions(self, questions: Iterable[OpenQuestion]) -> None:
        known = {one["id"] for one in self.record.questions} | self.record.answers.keys()
        self.record.questions.extend({one["id"]: one for one in questions if one["id"] not in known}.values())

    def check_no_questions(self) -> None:
        if self.record.questions:
            raise RunPaused

    def park(self) -> NoReturn:
        """Asks the first open question."""
        if not self.can_ask:
            raise RunInterrupted from None
        first = self.record.questions[0]
        try:
            self._update_record()
        except (TypeError, ValueError) as error:
            raise RunLost(f"its state cannot be saved for a question: {error}") from error
        for check in self.before_asking:
            check()
        raise Ask(first["value"], first["schema"], dict(vars(self.record))) from None

    async def save(self) -> bool:
        """Returns whether the record is stored. A run whose state is too large, or has no stored form, goes on."""
        if not self.can_save or self.call.is_cancelled:
            return False
        self._requested_saves += 1
        number = self._requested_saves
        async with self._saving:
            # One save serves all parallel steps that have waited for it.
            if self._finished_saves < number:
                covered = self._requested_saves
                await self._store()
                self._finished_saves = covered
        return self._is_saved

    async def _store(self) -> None:
        if self.flush:
            await self.flush()
        try:
            self._update_record()
            await self.call.save(vars(self.record) | {"questions": []})
        except (TypeError, ValueError, PosthouseError) as error:
            if isinstance(error, PosthouseError) and error.code != "too_large":
                raise
            if self._is_saved:
                text = "cannot save a run of %s, so another attempt would repeat its steps: %s (call id: %s)"
                logger.warning(text, self.call.skill, error, self.call.id)
            self._is_saved = False
        else:
            self._is_saved = True

    def _update_record(self) -> None:
        for update in self.before_saving:
            update()

    async def take_turn(self, history: History, work: Callable[[], Awaitable[tuple[Value, Value]]]) -> Value:
        """Stores a turn once, also if the worker dies meanwhile. ``work`` returns the result and the turn."""
        if self.record.ending is None:
            result, turn = await work()
            self.before_saving.clear()
            self.record.checkpoint = {}
            self.record.context = []
            self.record.ending = {"result": result, "turn": turn, "revision": await history.revision()}
            if not await self.save() and self.can_save:
                await self._save_ending_alone()
            await history.store(turn)
            return result
        if not self.record.ending:
            raise RunLost("its turn has ended, but the result could not be saved")
        if self.record.ending["revision"] == await history.revision():
            await history.store(self.record.ending["turn"])
        return self.record.ending["result"]

    async def _save_ending_alone(self) -> None:
        """A turn may be stored only once no later attempt can run it again."""
        self.record = RunRecord(self.record.framework, self.record.id, asking_jobs=self.record.asking_jobs, ending={})
        if not await self.save():
            raise RunLost("its attempt has ended before the turn was stored")
