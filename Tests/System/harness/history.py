"""Released versions from the repository's history. They lie in the user's cache, so all checkouts share them.

`python -m harness.history VERSION` builds one."""

import dataclasses
import fcntl
import os
import pathlib
import subprocess
import sys
from collections.abc import Callable

from harness.node import ROOT

CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "posthouse/releases"
# Two builds call themselves 0.1.0. This is the one with data format 1.
COMMITS = {"0.1.0": "56d3926", "0.2.0": "d2d7aae", "0.3.0": "3eed38b", "0.4.0": "8b9f678"}


@dataclasses.dataclass(frozen=True)
class Version:
    """The folders of a version's built programs and of its Python package."""

    programs: pathlib.Path
    package: pathlib.Path

    @property
    def library(self) -> str:
        return str(self.programs / "libposthouse_agent.so")

    @property
    def variables(self) -> dict[str, str]:
        return {"PYTHONPATH": str(self.package), "POSTHOUSE_AGENT_LIBRARY": self.library}


def do_once(marker: pathlib.Path, work: Callable[[], None]) -> None:
    """Runs `work` unless a process has finished it before, and waits while another process runs it."""
    marker.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{marker}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not marker.exists():
            work()
            marker.touch()


def source_of(version: str) -> pathlib.Path:
    commit = COMMITS[version]
    source = CACHE / commit

    def extract() -> None:
        archive = subprocess.run(["git", "archive", commit], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
        subprocess.run(["tar", "x"], cwd=source, input=archive, check=True)

    do_once(source / ".extracted", extract)
    return source


def released(version: str) -> Version:
    """Builds a version unless the cache has it. It is optimised, like the programs that users upgrade from."""
    source = source_of(version)
    command = ["swift", "build", "-q", "-c", "release", "-debug-info-format", "none", "--product"]
    # The first release has no agent library.
    has_library = "posthouse_agent" in (source / "Package.swift").read_text()
    for product in ("posthoused", "posthouse", *["posthouse_agent"] * has_library):

        def build(product: str = product) -> None:
            print(f"     building {product} of {version}", flush=True)
            subprocess.run([*command, product], cwd=source, check=True)

        do_once(source / ".build" / f"{product}.built", build)
    return Version((source / ".build/release").resolve(), source / "python")


if __name__ == "__main__":
    released(sys.argv[1])
