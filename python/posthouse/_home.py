"""Where an ``Agent`` finds its relay, its directory and its skill secret."""

from __future__ import annotations

import contextlib
import itertools
import os
import pathlib
import secrets
import tempfile
from collections.abc import Callable

from . import _input, _issuer
from ._connection import Connection
from ._issuer import IssuerToken
from ._orders import Order
from .client import API, SkytaleClient
from .errors import ChannelError


def url(given: str | None) -> str:
    return _input.setting(given, "POSTHOUSE_URL") or _input.setting(None, "SKYTALE_API_URL", API)


def api_key(given: str | IssuerToken | None) -> str | IssuerToken:
    return _issuer.credential(given, "POSTHOUSE_API_KEY", "SKYTALE_API_KEY")


def locate(address: str, key: str | IssuerToken, authority: str = "", name: str = "") -> Order[tuple[str, str]]:
    """Asks the token API for the addresses of the relay and of the registry."""
    fields = {"url": address, "authority": authority or None, "identity": name, **_issuer.fields(key)}
    return Order(Connection(api=address), "locate", fields, lambda a: (a.fields["relay"], a.fields["registry"]))


def skill_secret(directory: str) -> str:
    """The secret in the directory's file. Of replicas that start at once, one makes it."""
    path = pathlib.Path(directory, "skill-secret")
    if not path.exists():
        os.makedirs(directory, 0o700, exist_ok=True)
        with tempfile.NamedTemporaryFile("w", dir=directory) as draft, contextlib.suppress(FileExistsError):
            draft.write(f"phs_{secrets.token_hex(32)}\n")
            draft.flush()
            os.fsync(draft.fileno())
            os.link(draft.name, path)
        folder = os.open(directory, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)
    return path.read_text("utf-8-sig").strip()


def open_replica(directory: str, make: Callable[[str], SkytaleClient]) -> SkytaleClient:
    """Opens the directory, or the first of its ``replicas/N`` that no process uses."""
    for number in itertools.count(1):
        try:
            return make(directory if number == 1 else os.path.join(directory, "replicas", str(number)))
        except ChannelError as error:
            if error.code != "conflict" or "belongs to agent" in str(error):
                raise
    raise AssertionError("unreachable")
