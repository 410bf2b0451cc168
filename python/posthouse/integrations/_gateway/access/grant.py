"""The result of authentication. The three kinds of users have names of three shapes, so they never collide.

A name in the tokens file has neither ``:`` nor ``#``, the user of an issuer is ``ISSUER#SUBJECT``, and the user of a
gateway without authentication has a ``:`` but no ``#``.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import NamedTuple

USER_BYTES = 512


class Grant(NamedTuple):
    user: str
    # False means that the token is revoked. The guard asks this again while a request is open.
    is_valid: Callable[[], bool]
    # From this Unix time on, the token admits no request.
    expiry: float = math.inf


ANONYMOUS = Grant("local:anonymous", lambda: True)


class InvalidToken(Exception):
    """The text is for the client, and quotes no part of the token."""


class InsufficientScope(Exception):
    """A valid token lacks a required scope."""


def is_user_name(name: str) -> bool:
    """The core also refuses U+FFFD, as different malformed names decode to it."""
    return name.isprintable() and "\ufffd" not in name and 0 < len(name.encode()) <= USER_BYTES
