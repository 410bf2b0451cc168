"""Delivers the user's replies to a call's questions. A reply waits here while the relay is down."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from ...errors import PosthouseError, TransportError
from ...handle import CallHandle
from ...question import Question
from .access import RELAY_SECONDS
from .definitions import Json
from .forms import Form

logger = logging.getLogger("posthouse")

# A client that replies by itself would otherwise be asked for ever.
MOST_MISFITS = 3
RETRY_SECONDS = 1.0


class Replies:
    """The replies for one call. If they are lost with this process, the user is asked again.

    Attributes:
        ending: Why a reply has cancelled the call, or empty.
    """

    def __init__(self, for_user: Callable[[Exception], Exception]) -> None:
        self.ending = ""
        self._for_user = for_user
        self._delivery: asyncio.Task[None] | None = None
        # The question that was last replied to, and why each reply to it was refused.
        self._question_id = ""
        self._problems: list[str] = []

    @property
    def is_pending(self) -> bool:
        return self._delivery is not None and not self._delivery.done()

    def problems(self, question: Question) -> list[str]:
        return self._problems if question.id == self._question_id else []

    def key(self, question: Question) -> str:
        """Names an input request. A client replies once to each name, so a repeated question gets a new one."""
        return f"{question.id}/{len(self.problems(question))}"

    def send(self, handle: CallHandle, replies: Json, revision: str) -> None:
        """Takes replies by their keys. Only the one to the call's present question counts."""
        if not self.is_pending:
            self._delivery = asyncio.create_task(self._deliver(handle, replies, revision))

    async def flush(self, seconds: float) -> bool:
        """Returns whether the relay has all replies."""
        if self._delivery:
            await asyncio.wait([self._delivery], timeout=seconds)
        return not self.is_pending

    def close(self) -> None:
        if self._delivery:
            self._delivery.cancel()

    async def _deliver(self, handle: CallHandle, replies: Json, revision: str) -> None:
        by_question = {key.rpartition("/")[0]: one for key, one in replies.items() if isinstance(one, dict)}
        while True:
            try:
                question = (await handle.status(RELAY_SECONDS)).question
                if question and question.id in by_question:
                    self._recall_misfits(question, replies)
                    await self._answer(handle, question, by_question[question.id], revision)
                return
            except TransportError:
                await asyncio.sleep(RETRY_SECONDS)
            except PosthouseError as error:
                logger.warning("cannot answer a question of %s: %s", handle.skill, error)
                return

    def _recall_misfits(self, question: Question, replies: Json) -> None:
        """A reply's key counts the answers that other processes have refused."""
        for count in range(len(self.problems(question)) + 1, MOST_MISFITS):
            if f"{question.id}/{count}" in replies:
                self._question_id = question.id
                self._problems = [""] * count

    async def _answer(self, handle: CallHandle, question: Question, reply: Json, revision: str) -> None:
        try:
            if (answer := Form(question, revision).answer(reply)) is not None:
                return await handle.answer(question, answer)
            verb = "declined" if reply["action"] == "decline" else "dismissed"
            self.ending = f"The user has {verb} the skill's question."
        except TransportError:
            raise
        except (PosthouseError, ValueError) as error:
            if getattr(error, "code", "") == "question_closed":
                return
            self._problems = [*self.problems(question), str(self._for_user(error)).removeprefix("runtime error: ")]
            self._question_id = question.id
            if len(self._problems) < MOST_MISFITS:
                return
            self.ending = f"{MOST_MISFITS} answers of the user to the skill's question were not accepted."
        await handle.cancel(RELAY_SECONDS)
