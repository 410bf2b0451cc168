"""The file of ``--tokens-file``. No message quotes a line, as even its first word may be a token.

Each line is ``USER TOKEN``, and a word that begins with ``#`` starts a comment. A user can have several lines. A
name has letters, digits and ``. _ - + @``, in 512 bytes at most. A token has at least 16 letters, digits and
``. _ ~ + / = -``. Make it random, because guesses have no rate limit. To keep it out of the file, write
``USER sha256:HEX``, with the hash from ``printf %s "$TOKEN" | sha256sum``.

The file has up to 4 MiB of UTF-8 or UTF-16. Its mode is not checked, so it can be a Kubernetes secret. Mount that
without ``subPath``, which gets no updates. An invalid line prevents the start. Later, such a line is logged and the
other lines apply. A file that is empty, or has become unreadable, admits nobody.

About three seconds after you delete a line, its token is refused and its streams have ended. The user's jobs go on.
To stop them, open an agent with the gateway's credential and name. For each skill, call ``job.handle.cancel()`` on
the jobs of ``agent.jobs(SKILL, user=USER, state=["waiting", "delayed", "running", "asking"])`` until none is left."""

from __future__ import annotations

import asyncio
import errno
import hashlib
import logging
import os
import re

from ... import _bearer
from .grant import USER_BYTES, Grant, is_user_name

logger = logging.getLogger("posthouse.gateway")

FILE_BYTES = 4 << 20
RELOAD_SECONDS = 1.0


def _entry(words: list[str]) -> tuple[str, bytes]:
    if len(words) < 2 or (len(words) > 2 and not words[2].startswith("#")):
        raise ValueError("the line is not USER TOKEN")
    user, token = words[:2]
    if not (re.fullmatch(r"[\w.@+-]+", user) and is_user_name(user)):
        raise ValueError(f"a user's name has letters, digits and . _ - + @, in at most {USER_BYTES} bytes of UTF-8")
    if re.fullmatch("sha256:[0-9A-Fa-f]{64}", token):
        return user, bytes.fromhex(token.removeprefix("sha256:"))
    # Guesses have no rate limit, so a token must be long.
    if not re.fullmatch("[A-Za-z0-9._~+/=-]{16,}", token):
        raise ValueError("a token has at least 16 letters, digits and . _ ~ + / = -, or is sha256: with 64 hex digits")
    return user, hashlib.sha256(token.encode()).digest()


def parse(saved: bytes) -> tuple[dict[bytes, str], list[str]]:
    """The users of the valid lines by their tokens' SHA-256, and an error for each other line."""
    users: dict[bytes, str] = {}
    shared: set[bytes] = set()
    errors: list[str] = []
    for number, line in enumerate(re.split("\r\n|\r|\n", _bearer.text_of(saved)), 1):
        # Joined files have byte order marks in the middle, and Windows' copy ends them with Ctrl-Z.
        words = line.strip("\ufeff\x1a").split()
        if not words or words[0].startswith("#"):
            continue
        try:
            user, digest = _entry(words)
        except ValueError as error:
            errors.append(f"line {number}: {error}")
            continue
        if users.setdefault(digest, user) != user:
            shared.add(digest)
            errors.append(f"line {number}: another user has the same token")
    return {digest: user for digest, user in users.items() if digest not in shared}, errors


class TokensFile:
    """A token is valid if one of the last two readings had it, so a file that is being rewritten closes no stream."""

    def __init__(self, path: str) -> None:
        self._path = os.path.abspath(os.path.expanduser(path))
        try:
            saved = self._read()
        except OSError as error:
            # The path is left out, because it may be a token that was given by mistake.
            raise ValueError(f"cannot read the file of --tokens-file: {error.strerror}") from None
        self._is_regular = os.path.isfile(self._path)
        self._version: bytes | None = hashlib.sha256(saved).digest()
        self._latest, errors = parse(saved)
        if errors:
            raise ValueError(f"{self._path}, {errors[0]}")
        if not self._latest:
            logger.warning("the tokens file %s has no tokens, so it admits nobody", self._path)
        self._users = self._latest

    def grant(self, digest: bytes) -> Grant | None:
        """The time of this look-up depends on a token's digest, which tells nothing of another token."""
        user = self._users.get(digest)
        return None if user is None else Grant(user, lambda: self._users.get(digest) == user)

    async def watch(self) -> None:
        # A pipe can be read only once.
        while self._is_regular:
            await asyncio.sleep(RELOAD_SECONDS)
            await asyncio.to_thread(self.reload)

    def reload(self) -> None:
        """Applies the valid lines, so that a mistake in one line does not undo the removal of another."""
        earlier = self._latest
        try:
            self._adopt(self._read())
        except OSError as error:
            # A flood of connections must not sign everybody out.
            if error.errno in (errno.EMFILE, errno.ENFILE):
                return
            if self._version is not None:
                logger.error("cannot read the tokens file %s, so it admits nobody: %s", self._path, error.strerror)
            self._version = None
            self._latest = {}
        self._users = earlier if earlier is self._latest else earlier | self._latest

    def _adopt(self, saved: bytes) -> None:
        version = hashlib.sha256(saved).digest()
        if version == self._version:
            return
        self._version = version
        self._latest, errors = parse(saved)
        logger.info("reloaded the tokens file %s (tokens: %d)", self._path, len(self._latest))
        if errors:
            logger.error("%s, %s (ignored lines: %d)", self._path, errors[0], len(errors))

    def _read(self) -> bytes:
        """Opens the path anew and accepts any mode: Kubernetes swaps a link to root's file with mode 644."""
        with open(self._path, "rb") as file:
            saved = file.read(FILE_BYTES + 1)
        if len(saved) > FILE_BYTES:
            raise OSError(errno.EFBIG, f"the file has more than {FILE_BYTES >> 20} MiB")
        return saved
