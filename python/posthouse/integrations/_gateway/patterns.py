"""The values of ``--skill``. A name alone decides whether it matches, so no record can widen the offer."""

from __future__ import annotations

import argparse
import fnmatch
import re
from typing import NamedTuple

_PATTERN = re.compile(r"(?:([\w.-]{1,255})/)?([\w.:*-]{1,255})(@[\w.-]{1,255})?", re.ASCII)


class SkillPattern(NamedTuple):
    """Only the skill's part may have a ``*``, because any tenant can open a skill to everybody under any name."""

    # An empty tenant is the gateway's own.
    tenant: str
    skill: str
    # The suffix is `@cluster` for a peer's skills, and otherwise empty.
    suffix: str

    @classmethod
    def parse(cls, text: str) -> SkillPattern:
        parts = _PATTERN.fullmatch(text.strip())
        if not parts or (parts[3] and not parts[1]):
            forms = "SKILL, TENANT/SKILL or TENANT/SKILL@CLUSTER, in which only SKILL may have a *"
            raise argparse.ArgumentTypeError(f"{text!r} is not {forms}")
        return cls(*parts.groups(""))

    def text(self, own_tenant: str) -> str:
        return f"{self.tenant or own_tenant}/{self.skill}{self.suffix}"

    def matches(self, name: str, own_tenant: str) -> bool:
        if "*" in name or not (parts := _PATTERN.fullmatch(name)):
            return False
        is_of_tenant = parts[1] == (self.tenant or own_tenant) and (parts[3] or "") == self.suffix
        return is_of_tenant and fnmatch.fnmatchcase(parts[2], self.skill)
