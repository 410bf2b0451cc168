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

    The other calls wait until the first has brought a part, a question, its result or its handler's error. After a
    first ``submit``, they wait until that job has ended, so begin with a short call. If that job is erased or expires
    before the session has read it, they fail with ``worker_gone``. A first call that has asked a question resumes only
    at the same worker.

    After a crash, ``worker_gone`` comes once the worker has been absent for 15 s, or for its ``lease`` if that is
    longer. If the error's ``reason`` is ``call_unstarted``, no handler has seen the call. A restarted worker has a new
    address.

    A session does not reserve its worker, so a handler keeps each caller's state under ``Caller.id``. Give skills that
    share a state the same tag ``session``. The tools of frameworks and assistants then use one session for all of a
    tenant's skills with that value. If the worker is gone, one call tells the model that the state is lost, and the
    next call begins a new session.
    """


class BlockingSession(_SessionBase, BlockingCallMethods):
    """The ``Session`` of a ``BlockingAgent``. Any thread may use it."""
