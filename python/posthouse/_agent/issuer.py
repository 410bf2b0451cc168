"""Signing in with an issuer's token: from a file, or from a callback that the library asks for each renewal."""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import inspect
import itertools
import os
import threading
import weakref
from collections.abc import Awaitable, Callable

from .. import _arguments
from .._backend import library
from .._system.threads import start_thread
from . import log_events

TokenCallback = Callable[[], str | Awaitable[str]]

# The seconds that the library waits for a token before it asks again.
_TOKEN_TIMEOUT = 30.0

_numbers = itertools.count(1)
_sources: weakref.WeakValueDictionary[int, IssuerToken] = weakref.WeakValueDictionary()
_started = threading.Lock()


class IssuerToken:
    """Stands in for an API key: the token of an issuer that ``tenant`` trusts.

    ``source`` is a file with the token, or a function that returns it; either is used again for each renewal. A plain
    function runs in a thread, an ``async`` one in the event loop in which the agent was opened, which a
    blocking call must therefore not hold up. It is cancelled after 30 s."""

    def __init__(self, tenant: str, source: _arguments.Path | TokenCallback) -> None:
        """Checks the arguments. The token is read when an agent signs in.

        Args:
            tenant: The tenant that trusts the issuer.
            source: A file with the token, or a function that returns it.

        Raises:
            ValueError: The tenant is blank, or the source is the token itself.
        """
        self.tenant = _arguments.word(tenant, "tenant")
        self._source = source if callable(source) else _file(source)
        self._number = next(_numbers)
        self._loop: asyncio.AbstractEventLoop | None = None

    def _fields(self) -> dict[str, object]:
        if not callable(self._source):
            return {"tenant": self.tenant, "token_file": self._source}
        self._loop = asyncio._get_running_loop() or self._loop
        _sources[self._number] = self
        if _started.acquire(blocking=False):
            threading.Thread(target=_serve, name="posthouse tokens", daemon=True).start()
        return {"tenant": self.tenant, "token_source": self._number}

    def _fetch(self) -> str:
        assert callable(self._source)
        token = self._source()
        if inspect.isawaitable(token):
            work = asyncio.wait_for(token, _TOKEN_TIMEOUT)
            loop = self._loop
            if loop and loop.is_running():
                token = asyncio.run_coroutine_threadsafe(work, loop).result(_TOKEN_TIMEOUT)
            else:
                token = asyncio.run(work)
        return _arguments.text(token, "the token")


def _file(source: _arguments.Path) -> str:
    path = _arguments.path(source)
    # An error about a missing file would put the token into the log.
    if not path or (path.startswith("eyJ") and path.count(".") == 2):
        raise ValueError("an issuer's token comes from a file or a function, so that it can be renewed")
    return os.path.abspath(os.path.expanduser(path))


@dataclasses.dataclass(frozen=True)
class TokenFile:
    """The file of an issuer's token, for the tenant that the agent's credential names."""

    path: str


# An API key, which is empty if there is none, or an issuer's token.
SignIn = str | IssuerToken | TokenFile


def sign_in(given: str | IssuerToken | None, *variables: str, has_credential: bool) -> SignIn:
    """The given one, else an API key from the first variable that is set, else the environment's token file."""
    if isinstance(given, IssuerToken):
        return given
    if key := _arguments.setting(given, *variables):
        return key
    if not (file := _arguments.setting(None, "POSTHOUSE_TOKEN_FILE")):
        return ""
    if not (tenant := _arguments.setting(None, "POSTHOUSE_TENANT")):
        if has_credential:
            return TokenFile(_file(file))
        raise ValueError("POSTHOUSE_TOKEN_FILE requires POSTHOUSE_TENANT, the tenant that trusts the token's issuer")
    return IssuerToken(tenant, file)


def fields(given: SignIn) -> dict[str, object]:
    """A key or a token as the library takes it."""
    if isinstance(given, TokenFile):
        return {"token_file": given.path}
    if isinstance(given, IssuerToken):
        return given._fields()
    return {"api_key": given} if given else {}


def keep_alive(given: SignIn, user: object) -> None:
    """Keeps a callback for as long as the object that an agent's channels and calls share."""
    if isinstance(given, IssuerToken):
        weakref.finalize(user, id, given)


def _serve() -> None:
    for event in log_events.each("token_requests"):
        start_thread(functools.partial(_answer, int(event["source"]), event["request"]), "posthouse token")


def _answer(source: int, request: float) -> None:
    try:
        answer = {"token": _sources[source]._fetch()}
    except Exception as error:
        answer = {"error": ascii(error)}
    library.run("token_answer", {"request": request, **answer})
