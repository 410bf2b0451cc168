"""Finds, writes and opens the archives of released versions, which are in this folder."""

import lzma
import os
import pathlib
import select
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

FOLDER = pathlib.Path(__file__).resolve().parent
ROOT = FOLDER.parents[1]
RELEASES = ("56d3926", "edfcc2a", "d2d7aae", "3eed38b", "8b9f678")
# The first release with each kind of file. Every later release must have one too.
FIRST_RELEASE = {
    "tar.xz": "56d3926",
    "surface.json": "56d3926",
    "agents.txz": "edfcc2a",
    "agents.json": "edfcc2a",
    "calls.txz": "d2d7aae",
    "calls.json": "d2d7aae",
    "jobs.txz": "3eed38b",
    "approvals.txz": "8b9f678",
}
CHECK_SECONDS = 900


class Comparison:
    def __init__(self) -> None:
        self.right = 0
        self.wrong = 0

    def same(self, name: str, found: object, stored: object) -> None:
        if found == stored:
            self.right += 1
            return
        self.wrong += 1
        print(f"WRONG {name}: found {str(found)[:90]}, stored was {str(stored)[:90]}", flush=True)


def originals(kind: str, only: str = "") -> list[pathlib.Path]:
    """Returns the files of one kind, of every release or of the commit `only`. Exits with 1 if one is missing."""
    commits = [only] if only else RELEASES[RELEASES.index(FIRST_RELEASE[kind]) :]
    files = [FOLDER / f"{commit}.{kind}" for commit in commits]
    if missing := [file.name for file in files if not file.is_file()]:
        sys.exit(f"missing from {FOLDER}: {', '.join(missing)}")
    return files


def pack(home: pathlib.Path, archive: pathlib.Path, keeps: Callable[[pathlib.Path], bool] = lambda _: True) -> None:
    # A large dictionary finds the same ciphertext again in each replica.
    filters = [{"id": lzma.FILTER_LZMA2, "preset": 3, "dict_size": 128 << 20}]
    with lzma.open(archive, "w", filters=filters) as file, tarfile.open(fileobj=file, mode="w") as packed:
        for path in sorted(home.rglob("*")):
            if path.is_file() and path.name != "LOCK" and keeps(path.relative_to(home)):
                packed.add(path, path.relative_to(home))


def unpack(archive: pathlib.Path, folder: pathlib.Path) -> None:
    with tarfile.open(archive) as packed:
        # Debian 12 has Python 3.11.2, which knows no extraction filters.
        if hasattr(tarfile, "data_filter"):
            packed.extraction_filter = tarfile.data_filter
        packed.extractall(folder)


def clock_offset(home: pathlib.Path, age_seconds: int = 60) -> int:
    """Returns the seconds to add to the clock so that the archive unpacked in `home` is `age_seconds` old."""
    return int((home / "want.json").stat().st_mtime + age_seconds - time.time())


def check_archives(script: str, programs: str, archives: list[pathlib.Path], age_seconds: int = 60) -> list[bool]:
    """Runs `script unpacked PROGRAMS FOLDER` for all archives at once, and returns whether each is right.

    Calls, credentials and key packages expire. Each check therefore runs with its wall clock set to
    `age_seconds` after the archive's want.json was written."""
    if not shutil.which("faketime"):
        sys.exit("faketime is missing: run ops/dev/setup test")

    def check(archive: pathlib.Path) -> subprocess.CompletedProcess[str]:
        # The prefix is short because a socket's path has 107 bytes.
        with tempfile.TemporaryDirectory(prefix="ph-") as folder:
            home = pathlib.Path(folder)
            unpack(archive, home)
            offset = clock_offset(home, age_seconds)
            # faketime forks, and `timeout` ends the whole process group.
            clock = ["timeout", str(CHECK_SECONDS), "faketime", "-m", "--exclude-monotonic", "-f", f"{offset:+d}"]
            command = [*clock, sys.executable, script, "unpacked", programs, folder]
            # The "fix" would shift the deadlines of condition variables on the monotonic clock.
            variables = os.environ | {"FAKETIME_FORCE_MONOTONIC_FIX": "0"}
            return subprocess.run(command, env=variables, stdout=subprocess.PIPE, text=True)

    with ThreadPoolExecutor(len(archives)) as pool:
        results = list(pool.map(check, archives))
    for archive, result in zip(archives, results, strict=True):
        for line in result.stdout.splitlines():
            print(f"{archive.name}: {line}")
        if result.returncode != 0:
            print(f"WRONG {archive.name}: its check ended with status {result.returncode}")
    return [result.returncode == 0 for result in results]


def run_unpacked(check: Callable[[str, pathlib.Path, Comparison], None], programs: str, folder: str) -> int:
    """Runs `check` in the process that `check_archives` has started, and returns the exit status."""
    # Python's own sleep fails under libfaketime. The harness and `subprocess` poll with it.
    time.sleep = lambda seconds: select.select([], [], [], seconds)
    began = time.monotonic()
    seen = Comparison()
    check(programs, pathlib.Path(folder), seen)
    print(f"{seen.right} right, {seen.wrong} wrong in {time.monotonic() - began:.0f} s")
    return 0 if seen.right and not seen.wrong else 1
