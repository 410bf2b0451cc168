"""Released versions from the repository's history. They lie in the user's cache, so all checkouts share them.

`python -m harness.history COMMIT` builds one."""

import fcntl
import os
import pathlib
import subprocess
import sys
from collections.abc import Callable

from harness.node import ROOT

CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "posthouse/releases"


def do_once(marker: pathlib.Path, work: Callable[[], None]) -> None:
    """Runs `work` unless a process has finished it before, and waits while another process runs it."""
    marker.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{marker}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not marker.exists():
            work()
            marker.touch()


def source_of(commit: str) -> pathlib.Path:
    source = CACHE / commit

    def extract() -> None:
        archive = subprocess.run(["git", "archive", commit], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
        subprocess.run(["tar", "x"], cwd=source, input=archive, check=True)

    do_once(source / ".extracted", extract)
    return source


def build_release(commit: str, *products: str) -> str:
    """Returns the folder of the built programs. They are optimised, like the programs that users upgrade from."""
    source = source_of(commit)
    command = ["swift", "build", "-q", "-c", "release", "-debug-info-format", "none", "--product"]
    for product in products:

        def build(product: str = product) -> None:
            print(f"     building {product} of {commit}", flush=True)
            subprocess.run([*command, product], cwd=source, check=True)

        do_once(source / ".build" / f"{product}.built", build)
    return str(source / ".build/release")


if __name__ == "__main__":
    # The first release has no agent library.
    has_library = "posthouse_agent" in (source_of(sys.argv[1]) / "Package.swift").read_text()
    build_release(sys.argv[1], "posthoused", "posthouse", *["posthouse_agent"] * has_library)
