"""State that a handler has once for each worker, and that starts and stops with that worker."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

from .listing import Profile

# `functools.wraps` copies a function's attributes, so a decorated handler keeps its service.
_ATTRIBUTE = "_posthouse_service"


class Host(Protocol):
    """The worker, as its service sees it."""

    def resize(self, concurrency: int) -> None:
        """Changes the number of slots. Running calls go on."""

    def retire(self) -> None:
        """Accepts only addressed calls from now on."""


class Service(Protocol):
    # The worker has so many control slots, unless the skill names a number.
    control_slots: int
    # The skill's record has these tags, unless the skill sets them.
    tags: Mapping[str, str]

    def bind(self, worker: Host) -> None:
        """Runs before the worker's first call."""

    def unwrap(self, given: object) -> object:
        """Turns a request for a user into ``Call.input``, before the handler or any function around it runs."""

    def has_one_result(self, given: object) -> bool:
        """Whether the handler yields one part for this input, which the caller gets as a result and not as a stream."""

    async def start(self) -> None:
        """Runs after the skill's start hook."""

    async def describe(self) -> Profile:
        """Runs after ``start``, if the skill is listed and has no description."""

    async def wind_down(self) -> None:
        """Runs first in a drain, within its grace period, while calls still come. It can run several times."""

    async def stop(self) -> None:
        """Runs before the skill's stop hook, also if ``start`` has failed."""


def attach(handler: object, factory: Callable[[int, Mapping[str, str]], Service]) -> None:
    """Gives each worker of this handler a service, which ``factory`` makes from the skill's concurrency and tags."""
    setattr(handler, _ATTRIBUTE, factory)


def make(handler: object, concurrency: int, tags: Mapping[str, str]) -> Service | None:
    # A mock or a proxy answers `getattr` for any name.
    factory = getattr(handler, "__dict__", {}).get(_ATTRIBUTE)
    return factory(concurrency, tags) if factory else None
