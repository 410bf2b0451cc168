"""Where an agent's credential is, and what it says. Only the library reads it."""

from __future__ import annotations

import dataclasses
import datetime
import math
import os
from collections.abc import Iterable, Mapping
from typing import Any

from .. import _arguments
from .._backend import library
from .._system import files


@dataclasses.dataclass(frozen=True, kw_only=True)
class CredentialInfo:
    """The public facts of a credential.

    Attributes:
        tenant: The agent's tenant.
        agent: The agent's name, or a prefix and ``*``.
        skills: The skills that the agent may serve: names, or prefixes and ``*``.
        fingerprint: Identifies this credential, as for ``distrust``. A renewed credential has another one.
        root_fingerprint: What other tenants pass to ``trust_tenant``.
        generation: The number that each rotation raises.
        expires: The end of the certificate, in UTC.
    """

    tenant: str
    agent: str
    skills: tuple[str, ...]
    fingerprint: str
    root_fingerprint: str
    generation: int
    expires: datetime.datetime


@dataclasses.dataclass(frozen=True, kw_only=True)
class Credential:
    """A credential that the library has read. ``name``, ``url`` and ``watched_file`` may be empty."""

    line: str = dataclasses.field(repr=False)
    info: CredentialInfo
    name: str
    url: str
    signs_in: bool
    watched_file: str


@dataclasses.dataclass(frozen=True, kw_only=True, repr=False)
class CredentialSource:
    """A credential's line or file. ``is_dev`` marks the file of ``posthouse dev``."""

    line: str = ""
    file: str = ""
    is_dev: bool = False

    def read(self) -> Credential:
        fields, line = library.run(
            "credential", {"credential": self.line or None, "credential_file": self.file or None}
        )
        return Credential(
            line=line.decode(),
            info=_info(fields),
            name=fields["identity"],
            url=fields["url"],
            signs_in=fields["signs_in"],
            watched_file=fields.get("watched_file", ""),
        )


def _info(fields: Mapping[str, Any]) -> CredentialInfo:
    return CredentialInfo(
        tenant=fields["tenant"],
        agent=fields["agent"],
        skills=tuple(fields["skills"]),
        fingerprint=fields["fingerprint"],
        root_fingerprint=fields["root_fingerprint"],
        generation=int(fields["generation"]),
        expires=datetime.datetime.fromtimestamp(fields["expires"], datetime.UTC),
    )


def in_use(agent: int) -> CredentialInfo:
    """The credential of an open agent, which may be a renewal of the one that the agent was opened with."""
    return _info(library.run("current_credential", {"agent": agent}).fields)


class PinnedCredential(str):
    """A test relay's credential. No variable overrides its address or its key, so a test reaches no other relay."""

    __slots__ = ()


def find(given: _arguments.Path | None) -> CredentialSource | None:
    """The argument, else the variables."""
    if isinstance(given, os.PathLike):
        return CredentialSource(file=_arguments.path(given))
    if given is not None:
        return CredentialSource(line=_arguments.word(given, "credential"))
    line = _arguments.setting(None, "POSTHOUSE_CREDENTIAL")
    file = _arguments.setting(None, "POSTHOUSE_CREDENTIAL_FILE")
    if line or file:
        return CredentialSource(line=line, file=file)
    # A secret that failed to load must not switch verification off.
    if "POSTHOUSE_CREDENTIAL" in os.environ or "POSTHOUSE_CREDENTIAL_FILE" in os.environ:
        raise ValueError("POSTHOUSE_CREDENTIAL or POSTHOUSE_CREDENTIAL_FILE is blank: fill it in, or unset it")
    return None


def dev_folder() -> str:
    """The folder of ``posthouse dev``, which has a credential only while that command runs."""
    state = _arguments.path(None, "XDG_STATE_HOME")
    if not os.path.isabs(state):
        state = files.state_home()
    return os.path.join(state, "posthouse", "dev")


def find_dev() -> CredentialSource | None:
    """The credential of ``posthouse dev``. In a shared home, another user's file does not count."""
    file = os.path.join(dev_folder(), "credential")
    return CredentialSource(file=file, is_dev=True) if files.is_own(file) else None


def trust_fields(
    roots: Mapping[str, str] | None = None, distrusted: Iterable[str] = (), replay_window: float | None = None
) -> dict[str, object]:
    """The arguments and their variables as the library takes them. It uses a tenant's last entry."""
    if not isinstance(roots, Mapping | None):
        raise TypeError("trusted_roots must map tenants to the fingerprints of their roots")
    entries = [f"{tenant}={root}" for tenant, root in (roots or {}).items()]
    given = [distrusted] if isinstance(distrusted, str) else distrusted
    fingerprints = [_arguments.word(one, "a distrusted fingerprint") for one in given]
    return {
        "trusted_roots": ",".join([_arguments.setting(None, "POSTHOUSE_TRUSTED_ROOTS"), *entries]),
        "distrusted": ",".join([_arguments.setting(None, "POSTHOUSE_DISTRUSTED"), *fingerprints]),
        "replay_window": _replay_window(replay_window),
    }


def _replay_window(given: float | None) -> float | None:
    if given is not None:
        # A negative window keeps its sign, so that the library refuses it.
        return _arguments.seconds(given, "replay_window") or float(max(given, -1))
    if not (text := _arguments.setting(None, "POSTHOUSE_CALL_REPLAY_WINDOW")):
        return None
    try:
        seconds = float(text)
    except ValueError:
        seconds = math.nan
    if not math.isfinite(seconds):
        raise ValueError("POSTHOUSE_CALL_REPLAY_WINDOW must be a number of seconds")
    return seconds
