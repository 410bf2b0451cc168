"""The cache of the WebAssembly module's build: one folder for each step, named by a digest of the step's inputs.

A folder never changes once it is complete, so any number of builds can share the cache and wait only for a common step.
All checkouts of a user share it.
"""

import contextlib
import fcntl
import functools
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CACHE = (Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "posthouse/module-build").resolve()
# A download has no inputs that would renew it. It stays in the checkout, so that a new clone gets the newest sources.
DOWNLOADS = (ROOT / ".build/module-cache").resolve()
# A step that is made again drops its other versions that no build has used for this long.
UNUSED_SECONDS = 3600
SETUP = "run `ops/dev/setup module`"


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:20]


def run(*words: str | Path, cwd: Path = ROOT, failure: str = "") -> str:
    """Runs a program and returns its output. Ends the build if the program is missing or fails."""
    try:
        done = subprocess.run(words, cwd=cwd, stdout=subprocess.PIPE, text=True, check=False)
    except FileNotFoundError:
        sys.exit(f"{words[0]} is missing: {SETUP}")
    if done.returncode:
        sys.exit(done.stdout + (failure or f"{words[0]} failed in {cwd}"))
    return done.stdout


@functools.cache
def toolchain() -> tuple[Path, str]:
    """Returns the folder of Swift's toolchain that has `bin` and `lib`, and its version."""
    facts = json.loads(run("swiftc", "-print-target-info"))
    if re.search(r"version (5\.|6\.[0-2]\b)", facts["compilerVersion"]):
        sys.exit(f"the module requires Swift 6.3 or newer, and this is {facts['compilerVersion']}")
    return Path(facts["paths"]["runtimeResourcePath"]).parents[1], facts["compilerVersion"]


def tool(name: str) -> Path:
    """Returns a file of Swift's toolchain."""
    path = toolchain()[0] / name
    if not path.exists():
        sys.exit(f"{path} is missing: the module needs a toolchain from https://www.swift.org/install/linux/")
    return path


def read(paths: list[Path]) -> dict[str, bytes]:
    """Reads files of the checkout. A step compiles a copy, so it sees neither a later edit nor the checkout's path."""
    return {str(path.relative_to(ROOT)): path.read_bytes() for path in sorted(paths)}


def write(files: dict[str, bytes], folder: Path) -> None:
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)


def step(verb: str, name: str, inputs: object, make: Callable[[Path], None], cache: Path | None = None) -> Path:
    """Returns the folder that `make` has filled for these inputs, in this build or an earlier one."""
    versions = (cache or CACHE) / verb / name
    folder = versions / digest(repr((toolchain()[1], inputs)).encode())
    folder.mkdir(parents=True, exist_ok=True)
    os.utime(folder)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "done").exists():
            print(verb, name, file=sys.stderr, flush=True)
            shutil.rmtree(folder / "out", ignore_errors=True)
            (folder / "out").mkdir()
            make(folder / "out")
            (folder / "done").touch()
            drop_unused(versions)
    return folder / "out"


def drop_unused(versions: Path) -> None:
    for folder in versions.iterdir():
        with contextlib.suppress(FileNotFoundError):
            if folder.stat().st_mtime < time.time() - UNUSED_SECONDS:
                (folder / "done").unlink(missing_ok=True)
                shutil.rmtree(folder)
