"""The skill and the call that one request is about, which the access log shows."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar

from ..._calls.port import Exchange


class Subject:
    """The last call that the request has started, or else the first job that it has found."""

    def __init__(self) -> None:
        self.skill = ""
        # An exchange learns its call's id from the relay's first reply.
        self._call: Exchange | str = ""
        self._has_started = False

    @property
    def call_id(self) -> str:
        return self._call if isinstance(self._call, str) else self._call.call_id

    def note(self, skill: str, call: Exchange | str, has_started: bool) -> None:
        if has_started or not (self._has_started or self.call_id):
            self.skill = skill
            self._call = call
            self._has_started = has_started


_current: ContextVar[Subject | None] = ContextVar("posthouse.subject", default=None)


def note(skill: str, call: Exchange | str, *, has_started: bool = False) -> None:
    if subject := _current.get():
        subject.note(skill, call, has_started)


@contextlib.contextmanager
def noting_in(subject: Subject | None) -> Iterator[None]:
    """With None, the block's calls are not those that the request is about."""
    token = _current.set(subject)
    try:
        yield
    finally:
        _current.reset(token)
