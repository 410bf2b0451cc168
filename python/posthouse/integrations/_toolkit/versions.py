"""The tools for channels work with older versions of a framework than skills do, and the extras allow those."""

from __future__ import annotations

import re


def require_for_skills(package: str, installed: str, least: str) -> None:
    """Raises ``ImportError`` if the installed version is too old."""
    if _numbers(installed) < _numbers(least):
        raise ImportError(
            f"skills need {package} {least} or later, but {installed} is installed: "
            f"run `pip install --upgrade '{package}>={least}'`"
        )


def _numbers(version: str) -> list[int]:
    return [int(one) for one in re.findall(r"\d+", version)[:3]]
