"""The options and the main loop that ``posthouse-mcp-worker`` and ``posthouse-http-worker`` share."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import logging
import sys
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from typing import Any

from .. import _arguments
from .._system import signals
from ..call import HandlerError
from ..errors import PosthouseError
from ._commands import WEEK_SECONDS, between, word

logger = logging.getLogger("posthouse")

Serve = Callable[[contextlib.AsyncExitStack], Coroutine[Any, Any, None]]

_UNIT_SECONDS = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}


@dataclass(frozen=True, kw_only=True)
class WorkerOptions:
    """``add_arguments`` explains the fields."""

    callers: Sequence[str]
    allows_unverified: bool
    concurrency: int
    rate: float | None
    max_running: int | None
    max_waiting: int | None
    idle_life: int | None
    grace_seconds: int

    def skill_arguments(self) -> dict[str, Any]:
        """The arguments for ``Agent.skill`` or ``SkillOptions``."""
        return {
            "callers": self.callers,
            "requires_verified": False if self.allows_unverified else None,
            "concurrency": self.concurrency,
            "rate": self.rate,
            "max_running": self.max_running,
            "max_waiting": self.max_waiting,
            "idle_life": self.idle_life,
        }


def seconds(least: int = 1, most: int = WEEK_SECONDS) -> Callable[[str], int]:
    """The type of an option that is a number of seconds, or a duration such as ``5m``."""

    def parse(text: str) -> int:
        number, unit = (text[:-1], _UNIT_SECONDS[text[-1]]) if text[-1:] in _UNIT_SECONDS else (text, 1)
        if not (number.isdecimal() and least <= int(number) * unit <= most):
            raise argparse.ArgumentTypeError(f"{text!r} is not a time from {least} to {most} s, such as 30, 5m or 1d")
        return int(number) * unit

    return parse


def _rate(text: str) -> float:
    try:
        return float(_arguments.rate(float(text)))
    except ValueError:
        raise argparse.ArgumentTypeError("must be a number from 0.00001 to 100000") from None


def add_arguments(parser: argparse.ArgumentParser, subject: str, concurrency: int, most_concurrency: int) -> None:
    """``subject`` is the thing that the limits apply to, such as ``each tool``."""
    add = parser.add_argument
    text = "another tenant that may call, or '*' for all; can be repeated"
    add("--caller", dest="callers", type=word, action="append", default=[], metavar="TENANT", help=text)
    text = "also serve callers that no trusted root verifies"
    add("--allow-unverified", dest="allows_unverified", action="store_true", help=text)
    text = f"calls of {subject} at a time (default: {concurrency})"
    add("--concurrency", type=between(1, most_concurrency), default=concurrency, metavar="N", help=text)
    add("--rate", type=_rate, metavar="N", help=f"starts of {subject} per second, over all workers")
    count = between(1, 1_000_000)
    add("--max-running", type=count, metavar="N", help=f"calls of {subject} at a time, over all workers")
    add("--max-waiting", type=count, metavar="N", help=f"refuse new calls of {subject} while so many wait")
    add("--idle-life", type=seconds(1, 2**31 - 1), metavar="SECONDS", help="delete a skill that is unused for so long")
    text = "the time for running calls after SIGTERM (default: 10)"
    add("--grace", dest="grace_seconds", type=seconds(0), default=10, metavar="SECONDS", help=text)


async def _serve_until_signal(serve: Serve, grace_seconds: int) -> None:
    """A signal cancels the serving and not the cleanup, which drains the skills before it leaves the server."""
    async with contextlib.AsyncExitStack() as cleanup:
        serving = asyncio.create_task(serve(cleanup))
        signals.on_stop(serving.cancel)
        await asyncio.wait([serving])
        if serving.cancelled():
            logger.info("stopping: running calls get %d s to finish", grace_seconds)
        else:
            serving.result()


def run(program: str, serve: Serve, options: WorkerOptions, server_failure: type[Exception]) -> None:
    """Serves until a signal comes. ``server_failure`` is the class of the failures of the server behind the worker."""

    def without_traceback(record: logging.LogRecord) -> bool:
        """A server's error is no fault of this program, and its text may quote the request."""
        if record.exc_info and isinstance(error := record.exc_info[1], (HandlerError, server_failure)):
            record.msg = f"{record.msg}: {type(error).__name__}"
            record.exc_info = None
        return True

    logging.basicConfig(format=f"{program}: %(message)s")
    logger.setLevel(logging.INFO)
    logger.addFilter(without_traceback)
    try:
        asyncio.run(_serve_until_signal(serve, options.grace_seconds))
    except (PosthouseError, server_failure, ValueError, OSError) as error:
        sys.exit(f"{program}: {error}")
