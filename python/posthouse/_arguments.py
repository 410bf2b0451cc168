"""Checks and normalises what programs pass, before it reaches the library."""

from __future__ import annotations

import math
import numbers
import os
import time
from typing import Any

Path = str | os.PathLike[str]

# About three years. Longer timeouts are cut to this, which fits every clock in the library.
FOREVER = 1e8
# The library gives a call with this timeout the maximum. It warns when it shortens a smaller one.
_NO_LIMIT_MS = 2**40
# Larger counts are cut to this, which no bound of a relay reaches.
_LARGEST_COUNT = 2**31 - 1
_LARGEST_PLACE = 2**64 - 1
# Beyond this, a double is not exact.
_LARGEST_EXACT = 2**53
MOST_ATTEMPTS = 100
# Starts per second.
_LOWEST_RATE = 0.00001
_HIGHEST_RATE = 100_000


def _number(value: Any, what: str) -> Any:  # noqa: ANN401 - whatever a program passes
    if not isinstance(value, (int, float, numbers.Real)):
        raise TypeError(f"{what} must be a number, not {type(value).__name__}")
    if value != value:
        raise ValueError(f"{what} must be a number, not NaN")
    return value


def seconds(timeout: float | None, what: str = "timeout") -> float:
    """A timeout as a finite number. A negative one has passed already; None and infinity never pass."""
    if timeout is None or _number(timeout, what) > FOREVER:
        return FOREVER
    return float(timeout) if timeout > 0 else 0.0


def milliseconds(timeout: float | None, what: str = "timeout") -> int:
    return round(seconds(timeout, what) * 1000)


def call_milliseconds(timeout: float | None) -> int:
    """A call's timeout, where None and infinity ask for the maximum."""
    return _NO_LIMIT_MS if timeout is None or timeout == math.inf else milliseconds(timeout)


def limit_milliseconds(limit: float | None, what: str) -> int:
    """A time for a field in which 0 means no limit."""
    return 0 if limit is None else max(1, milliseconds(limit, what))


def deadline(timeout: float | None) -> float | None:
    """The time of ``time.monotonic`` at which a timeout passes; None: never."""
    return None if timeout is None else time.monotonic() + seconds(timeout)


def remaining(end: float | None) -> float | None:
    """The timeout that passes at a ``deadline``."""
    return None if end is None else max(0.0, end - time.monotonic())


def count(value: int, what: str) -> int:
    """A number of things. Whether it is allowed is for the library and the relay to say."""
    return int(max(-1, min(_number(value, what), _LARGEST_COUNT)))


def limit(value: int | None, what: str, most: int = _LARGEST_COUNT) -> int:
    """A count for a field in which 0 means no limit."""
    if value is None:
        return 0
    if isinstance(value, bool) or not isinstance(_number(value, what), numbers.Integral):
        raise TypeError(f"{what} must be an int or None, not {type(value).__name__}")
    if not 1 <= value <= most:
        raise ValueError(f"{what} must be between 1 and {most}, or None")
    return int(value)


def rate(value: float | None) -> str:
    """Starts per second, as the library reads them. Empty means no limit."""
    if value is None:
        return ""
    if isinstance(value, bool):
        raise TypeError("rate must be a number, not bool")
    if not _LOWEST_RATE <= _number(value, "rate") <= _HIGHEST_RATE:
        raise ValueError(f"rate must be between {_LOWEST_RATE:.5f} and {_HIGHEST_RATE} starts per second, or None")
    return repr(float(value))


def place(value: int) -> int:
    largest = _LARGEST_PLACE if isinstance(value, numbers.Integral) else _LARGEST_EXACT
    if not 0 <= _number(value, "a message's place") <= largest:
        raise ValueError("a message's place is the number that send() returned")
    return int(value)


def data(value: Any, what: str) -> bytes:  # noqa: ANN401 - whatever a program passes
    """A bytes-like object as bytes. ``bytes(value)`` would turn the number 5 into five zeros."""
    if isinstance(value, bytes):
        return value
    if hasattr(type(value), "__bytes__"):
        return bytes(value)
    # NumPy's numbers have a buffer.
    if not isinstance(value, numbers.Number):
        try:
            return memoryview(value).tobytes()
        except TypeError:
            pass
    advice = ": call its encode()" if isinstance(value, str) else ""
    raise TypeError(f"{what} must be bytes-like, not {type(value).__name__}{advice}")


def text(value: Any, what: str) -> str:  # noqa: ANN401 - whatever a program passes
    if not isinstance(value, str):
        raise TypeError(f"{what} must be a str, not {type(value).__name__}")
    return value


def word(value: str, what: str) -> str:
    """Text without whitespace around it. A blank one, as from an unset variable, must not switch a check off."""
    if not (stripped := text(value, what).strip()):
        raise ValueError(f"{what} is blank")
    return stripped


def key(value: str, what: str) -> str:
    """A key as it was given. The library would take an empty one for none."""
    if not text(value, what):
        raise ValueError(f"{what} must not be empty")
    return value


def optional_word(value: str | None, what: str) -> str | None:
    return None if value is None else word(value, what)


def role(value: str) -> str:
    if value not in ("admin", "member"):
        raise ValueError(f"a role is 'admin' or 'member', not {value!r}")
    return value


def event_number(value: int) -> int:
    if not 0 <= _number(value, "after") <= _LARGEST_EXACT:
        raise ValueError("after is 0, or the number of an event")
    return int(value)


def interval(value: float | None, what: str) -> float:
    """Seconds between two times; 0 for None and infinity, which mean never."""
    if value is None or _number(value, what) >= FOREVER:
        return 0
    if value <= 0:
        raise ValueError(f"{what} must be positive, or None for never")
    return float(value)


def setting(given: str | None, *variables: str) -> str:
    """The argument, else the first variable that is set, without whitespace around it. Blank is unset."""
    if given and not isinstance(given, str):
        named = next(variable for variable in variables if variable.startswith("POSTHOUSE_"))
        raise TypeError(f"the argument for {named} must be a str, not {type(given).__name__}")
    for value in (given, *map(os.environ.get, variables)):
        if value and value.strip():
            return value.strip()
    return ""


def flag(given: bool | None, variable: str) -> bool | None:
    """The argument, else the environment variable; None if neither is set."""
    if given is not None:
        return bool(given)
    value = setting(None, variable).lower()
    if value not in ("", "true", "1", "false", "0"):
        raise ValueError(f"{variable} must be true or false, not {value!r}")
    return value in ("true", "1") if value else None


def path(given: Path | None, variable: str = "") -> str:
    """The argument, else the environment variable, as text; empty if both are blank. The library expands ``~``."""
    for text in (os.fsdecode(given or ""), os.environ.get(variable, "")):
        if text.strip():
            # The core knows only "~/", and Windows writes a backslash.
            if text.startswith("~" + os.sep):
                text = "~/" + text[2:]
            return text.rstrip("\r\n")
    return ""
