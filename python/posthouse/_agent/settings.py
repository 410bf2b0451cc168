"""An agent's settings, and their defaults."""

from __future__ import annotations

import dataclasses
import logging
import os

from .. import _arguments
from .._system import files
from . import issuer
from .credential import Credential, CredentialSource, find_dev
from .skill_secret import SkillSecret

logger = logging.getLogger("posthouse")

RELAY = "http://127.0.0.1:5000"
API = "http://127.0.0.1:8080"
REGISTRY = "http://127.0.0.1:50052"
KEY_UPDATE_SECONDS = 86_400.0

# The variables of a setting, in the order in which `Agent` reads them. They stand here, and not where they are read, so
# that no traceback shows the older names.
URL_VARIABLES = ("POSTHOUSE_URL", "SKYTALE_API_URL")
API_KEY_VARIABLES = ("POSTHOUSE_API_KEY", "SKYTALE_API_KEY")
DATA_DIR_VARIABLES = ("POSTHOUSE_DATA_DIR", "SKYTALE_DATA_DIR")
IDENTITY_VARIABLES = ("POSTHOUSE_IDENTITY", "SKYTALE_IDENTITY")


class AgentUrl(str):
    """An ``api_url`` beside which the compatibility classes find their other addresses as ``Agent`` does."""


@dataclasses.dataclass(frozen=True, kw_only=True)
class Settings:
    """What the library needs to open an agent.

    ``completed`` fills in an empty ``name``, ``url`` and ``directory``. An empty directory then stands for memory."""

    name: str
    url: str
    sign_in: issuer.SignIn = dataclasses.field(repr=False)
    source: CredentialSource | None = None
    credential: Credential | None = None
    trust: dict[str, object] = dataclasses.field(default_factory=dict)
    directory: str = ""
    relay: str
    registry: str
    # The token API names an empty `relay` or `registry`. Otherwise that is the one on this machine.
    may_locate: bool = False
    authority: str
    registration: str = ""
    requires_verified: bool = False
    key_update_interval: float | None = KEY_UPDATE_SECONDS
    skill_secret: SkillSecret | None = None
    contact: str | None = None
    tells_reading: bool = True
    nearest: bool | None = None
    quic: bool | None = None
    carrier: str | None = None

    @property
    def certified_tenant(self) -> str | None:
        return self.credential.info.tenant if self.credential else None

    @property
    def must_locate(self) -> bool:
        return self.may_locate and not (self.relay and self.registry)

    @property
    def is_unconfigured(self) -> bool:
        """Whether nothing leads to a relay. That is never so after ``completed``."""
        return not (self.source or self.url or self.relay or self.registry or self.sign_in)

    def with_dev_credential(self) -> Settings:
        """Adds the credential of ``posthouse dev``, if it exists and nothing leads to another relay."""
        if not self.is_unconfigured or not (source := find_dev()):
            return self
        return dataclasses.replace(self, source=source, skill_secret=None)

    def with_only(
        self, url: str | None, key: str | issuer.IssuerToken | None, relay: str | None, registry: str | None
    ) -> Settings:
        """Keeps the addresses and the key that these arguments give, and drops those from variables."""
        return dataclasses.replace(
            self,
            url=_arguments.setting(url),
            sign_in=key if isinstance(key, issuer.IssuerToken) else _arguments.setting(key),
            relay=_arguments.setting(relay),
            registry=_arguments.setting(registry),
        )

    def completed(self, directories: Directories, *, may_use_memory: bool) -> Settings:
        """Fills in what is not given. It loads the library only to read a credential."""
        if self.source is None:
            directory = directories.chosen(self.name) or directories.default(self.name)
            return dataclasses.replace(self, url=self.url or API, directory=directory)
        credential = self.source.read()
        name = self.name or credential.name
        directory = directories.chosen(name)
        if not directory and self.source.is_dev:
            directory = default_directory(name, os.path.dirname(self.source.file))
            if directories.has_default(name):
                text = "%s: the agent uses `posthouse dev`, and not its earlier state in %s (to use that, set %s)"
                logger.warning(text, name, directories.default(name), "POSTHOUSE_URL")
        elif not directory and (directories.has_default(name) or not may_use_memory):
            directory = directories.default(name)
        url = self.url or credential.url or API
        return dataclasses.replace(self, credential=credential, name=name, url=url, directory=directory)

    def access_fields(self) -> dict[str, object]:
        """The fields that the library's methods ``agent`` and ``locate`` share."""
        return {
            **issuer.fields(self.sign_in),
            "credential": self.credential.line if self.credential else None,
            "watched_file": self.credential.watched_file if self.credential else None,
            "identity": self.name,
            "authority": self.authority or None,
            "carrier": _arguments.optional_word(self.carrier, "carrier"),
            "warns_on_stderr": False,
        }

    def addresses(self) -> dict[str, str]:
        if self.may_locate:
            return {"relay": self.relay, "api": self.url, "registry": self.registry}
        return {"relay": self.relay or RELAY, "api": self.url, "registry": self.registry or REGISTRY}

    def fields(self) -> dict[str, object]:
        """The fields of the library's method ``agent``."""
        fields: dict[str, object] = {
            **self.addresses(),
            **self.access_fields(),
            **self.trust,
            **(self.skill_secret.fields() if self.skill_secret else {}),
            "directory": self.directory,
            "tells_reading": bool(self.tells_reading),
            "quic": _arguments.flag(self.quic, "POSTHOUSE_AGENT_QUIC") is not False,
            "requires_verified": bool(self.requires_verified),
            "key_update_seconds": _arguments.interval(self.key_update_interval, "key_update_interval"),
            "locate": self.must_locate,
            "registration": self.registration or "open",
            "contact": self.contact or None,
            "nearest": _arguments.flag(self.nearest, "POSTHOUSE_NEAREST"),
        }
        return {name: value for name, value in fields.items() if value is not None}


def address(given: str | None, service: str, url: str | None) -> str:
    """The address of ``RELAY`` or ``REGISTRY`` for ``Agent``, or empty if the token API is to name it.

    The older variable belongs to the older variable's URL, so it does not count beside another URL."""
    found = _arguments.setting(given, f"POSTHOUSE_{service}")
    if found or _arguments.setting(url, "POSTHOUSE_URL"):
        return found
    return _arguments.setting(None, f"SKYTALE_{service}")


def _state_folder() -> str:
    return os.path.join(_arguments.path(None, "XDG_STATE_HOME") or files.state_home(), "posthouse")


def default_directory(name: str, state_folder: str = "") -> str:
    return os.path.join(state_folder or _state_folder(), "agents", files.folder_name(name))


class Directories:
    """The places that an agent's directory can have, by its argument and the variables as they are at construction."""

    def __init__(self, given: _arguments.Path | None, variable: str, second_variable: str) -> None:
        self._first = _arguments.path(given, variable)
        self._second = _arguments.path(None, second_variable)
        self._second_variable = second_variable
        self._state = _state_folder()

    def chosen(self, name: str) -> str:
        """The user's choice, or empty. Version 0.2.0 ignored the second variable, so that moves no existing agent."""
        if not self._first and self._second and self.has_default(name):
            text = "%s: %s is ignored, as this agent already has its keys in %s"
            logger.warning(text, name, self._second_variable, self.default(name))
            return self.default(name)
        return self._first or self._second

    def default(self, name: str) -> str:
        return default_directory(name, self._state)

    def has_default(self, name: str) -> bool:
        return os.path.exists(os.path.join(self.default(name), "agent.db"))
