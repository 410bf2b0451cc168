"""Calls that all go to one worker, which keeps state in its memory."""

from __future__ import annotations

from ._calls.calls import Calls
from ._calls.methods import BlockingCallMethods, CallMethods
from ._calls.pin import WorkerPin
from .agent_base import AgentBase


class _SessionBase:
    def __init__(self, agent: AgentBase, worker: str | None) -> None:
        self._agent = agent
        self._pin: WorkerPin | None = WorkerPin(worker)

    @property
    def _calls(self) -> Calls:
        return self._agent._calls

    @property
    def worker(self) -> str | None:
        """The worker's address, or None until the first call has chosen one."""
        return self._pin.worker if self._pin else None

    def __repr__(self) -> str:
        return f"{type(self).__name__}(worker={self.worker!r})"


class Session(_SessionBase, CallMethods):
    """Calls to one worker, for any of its skills. ``Agent.session`` returns one, and it needs no closing.

    The first call chooses the worker, and other calls wait for that. If the worker is gone, or does not serve the
    skill, a call fails with ``worker_gone``.
    """


class BlockingSession(_SessionBase, BlockingCallMethods):
    """The ``Session`` of a ``BlockingAgent``. Any thread may use it."""
