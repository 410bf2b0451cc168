"""The handle of a job that a handler has started through its call."""

from __future__ import annotations

from ._backend import frames
from ._calls.calls import Calls
from ._calls.port import Exchange
from ._calls.questions import pass_up
from ._calls.threads import wait_in_thread
from ._typing.type_variables import UNTYPED, Result, TypeForm
from .handle import CallHandle
from .question import QuestionHandler


class ChildHandle(CallHandle):
    """A child, from ``Call.submit``. By default, ``result`` and ``stream`` raise ``Ask`` for its questions."""

    def __init__(self, calls: Calls, skill: str, key: str, user: str | None, parent: int) -> None:
        super().__init__(calls, skill, key, user=user)
        self._parent = parent

    async def _follow(self, mode: int, wait: float | None, after: str, on_question: QuestionHandler | None) -> Exchange:
        if mode != frames.MODE_EVENTS:
            on_question = on_question or pass_up(self.key)
        return await self._calls.follow(mode, self.skill, self.key, wait, after, on_question, self._user, self._parent)

    def result_blocking(
        self,
        wait: float | None = None,
        *,
        result_type: TypeForm[Result] = UNTYPED,
        on_question: QuestionHandler | None = None,
    ) -> Result:
        """Does the same as ``result`` for a handler that is a plain function.

        Args:
            wait: Seconds to wait. None waits until the child ends.
            result_type: The type that the result is checked against and converted to, such as a dataclass.
            on_question: A function that answers the child's questions.

        Returns:
            The result.
        """
        waiting = self.result(wait, result_type=result_type, on_question=on_question)
        return wait_in_thread(self._calls.port.loop, waiting, "result")
