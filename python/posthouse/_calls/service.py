"""State that a handler has once for each worker, and that starts and stops with that worker."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

# `functools.wraps` copies a function's attributes, so a decorated handler keeps its service.
_ATTRIBUTE = "_posthouse_service"


class Service(Protocol):
    """A service enforces the skill's ``concurrency`` itself, as only it can tell which calls are work."""

    async def start(self) -> None:
        """Runs after the skill's start hook."""

    async def wind_down(self) -> None:
        """Runs first in a drain, within its grace period, while calls still come. It can run several times."""

    async def stop(self) -> None:
        """Runs before the skill's stop hook, also if ``start`` has failed."""


def attach(handler: object, factory: Callable[[int], Service]) -> None:
    """Gives each worker of this handler a service, which ``factory`` makes from the skill's concurrency."""
    setattr(handler, _ATTRIBUTE, factory)


def make(handler: object, concurrency: int) -> Service | None:
    # A mock or a proxy answers `getattr` for any name.
    factory = getattr(handler, "__dict__", {}).get(_ATTRIBUTE)
    return factory(concurrency) if factory else None
