"""The skill secret of an agent without a credential."""

from __future__ import annotations

import dataclasses
import os
import pathlib

from .. import _arguments
from .._backend import library
from .._system import files

# The files that this process has found missing.
_generated: set[pathlib.Path] = set()


@dataclasses.dataclass(frozen=True, kw_only=True, repr=False)
class SkillSecret:
    """A secret's text or file. ``origin`` is ``configured``, ``stored`` or ``generated``."""

    text: str | None = None
    file: str | None = None
    origin: str = "configured"

    def fields(self) -> dict[str, object]:
        return {"skill_secret": self.text, "skill_secret_file": self.file, "skill_secret_origin": self.origin}

    def read(self) -> str:
        return library.run("skill_secret", self.fields()).data.decode() if self.text is None else self.text


def of_argument(given: _arguments.Path | None) -> SkillSecret | None:
    if isinstance(given, os.PathLike):
        return SkillSecret(file=_arguments.path(given))
    return None if given is None else SkillSecret(text=given)


def find(given: _arguments.Path | None) -> SkillSecret | None:
    """The argument, else the variables."""
    if isinstance(given, os.PathLike):
        return of_argument(given)
    text = _arguments.setting(given, "POSTHOUSE_SKILL_SECRET")
    file = "" if _arguments.setting(given) else _arguments.setting(None, "POSTHOUSE_SKILL_SECRET_FILE")
    return SkillSecret(text=text or None, file=file or None) if text or file else None


def stored(directory: str, *, may_generate: bool) -> SkillSecret | None:
    """The secret in the directory's file. Of replicas that start at once, one makes it."""
    path = pathlib.Path(directory, "skill-secret")
    if not directory or not (may_generate or path.exists()):
        return None
    if not path.exists():
        files.create_secret(str(path), f"phs_{os.urandom(32).hex()}\n".encode())
        _generated.add(path)
    origin = "generated" if path in _generated else "stored"
    try:
        # A program may ask for the secret before it forks, so the usual file is read without the library.
        with files.open_secret(str(path)) as file:
            return SkillSecret(text=file.read().decode("utf-8-sig").strip(), origin=origin)
    except UnicodeDecodeError:
        return SkillSecret(file=str(path), origin=origin)
