"""The extras of the Python package, and uv, which resolves and installs them."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tomllib

from harness.node import ROOT

EXTRAS = tomllib.loads((ROOT / "python/pyproject.toml").read_text())["project"]["optional-dependencies"]
UV = shutil.which("uv", path=os.pathsep.join([str(pathlib.Path(sys.executable).parent), os.environ["PATH"]]))


def requirements(*extras: str) -> list[str]:
    """What these extras require, with the extras that they include."""
    found = []
    for requirement in (one for extra in extras for one in EXTRAS[extra]):
        included = re.fullmatch(r"posthouse\[(.*)\]", requirement)
        found += requirements(*included[1].split(",")) if included else [requirement]
    return found


def floors(wanted: list[str]) -> dict[str, str]:
    """The lower bound of each package that has one."""
    matches = (re.match(r"([\w-]+)(?:\[.*\])?>=([\d.]+)", requirement) for requirement in wanted)
    return {match[1].lower(): match[2] for match in matches if match}


def skill_floors() -> dict[str, str]:
    """Some extras allow versions that serve only the tools for channels. These are the oldest ones for skills."""
    sources = "".join(file.read_text() for file in (ROOT / "python/posthouse/integrations").rglob("*.py"))
    return {"a2a-sdk": "1", **dict(re.findall(r'require_for_skills\("([\w-]+)", .*, "([\d.]+)"\)', sources))}


def for_skills(wanted: list[str]) -> list[str]:
    return wanted + [f"{name}>={floor}" for name, floor in skill_floors().items() if name in floors(wanted)]


def resolve(wanted: list[str], resolution: str) -> dict[str, str] | None:
    """The version of each package for this Python, or None if the requirements conflict."""
    options = ["--resolution", resolution, "--python", sys.executable, "--no-header", "--no-annotate", "--quiet"]
    done = subprocess.run(
        [UV, "pip", "compile", *options, "-"], input="\n".join(wanted), capture_output=True, text=True, timeout=600
    )
    if done.returncode == 0:
        return dict(line.split("==") for line in done.stdout.split())
    if "No solution found" in done.stderr:
        return None
    raise RuntimeError(f"uv cannot resolve {wanted}: {done.stderr}")
