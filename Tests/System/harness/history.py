"""Released versions from the repository's history, under build/. Tests that run at the same time share them."""

import fcntl
import pathlib
import subprocess
from collections.abc import Callable

from harness.node import ROOT


def do_once(marker: pathlib.Path, work: Callable[[], None]) -> None:
    """Runs `work` unless a process has finished it before, and waits while another process runs it."""
    marker.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{marker}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not marker.exists():
            work()
            marker.touch()


def source_of(commit: str) -> pathlib.Path:
    source = ROOT / "build" / commit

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
