"""What pip calls to make the wheel of a checkout, or of a git URL. It works on a copy: the checkout stays as it is.

The agent library in it is built from Swift source, or taken from the folder in `--config-settings library=FOLDER`
(as `ops/dev/library FOLDER` fills it). A build from source uses the TLS libraries of its machine."""

from __future__ import annotations

import contextlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from setuptools import build_meta

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent
MAKER = ROOT / "ops/dev/wheel"

Settings = dict[str, str] | None


@contextlib.contextmanager
def _copy() -> Iterator[pathlib.Path]:
    """A copy of this folder, which is the current one meanwhile."""
    before = os.getcwd()
    with tempfile.TemporaryDirectory(prefix="posthouse-wheel-") as folder:
        copy = pathlib.Path(folder, "python")
        shutil.copytree(HERE, copy, ignore=shutil.ignore_patterns("__pycache__", "build", "*.egg-info", "*.so*"))
        shutil.copy(ROOT / "LICENSE", copy)
        os.chdir(copy)
        try:
            yield copy
        finally:
            os.chdir(before)


def get_requires_for_build_wheel(settings: Settings = None) -> list[str]:
    """This is the first call, so it reports a missing tool."""
    if not (settings or {}).get("library"):
        done = subprocess.run([MAKER, "--missing"], stderr=subprocess.PIPE, text=True)
        if done.returncode != 0:
            sys.exit(done.stderr.strip())
        if not shutil.which("patchelf"):
            return ["patchelf"]
    return []


def prepare_metadata_for_build_wheel(folder: str, settings: Settings = None) -> str:
    with _copy():
        return build_meta.prepare_metadata_for_build_wheel(folder)


def build_wheel(folder: str, settings: Settings = None, metadata: str | None = None) -> str:
    with _copy() as copy:
        library = pathlib.Path((settings or {}).get("library") or copy.parent / "library")
        if not library.exists():
            subprocess.run([MAKER, "--library", library], check=True)
        for file in library.iterdir():
            shutil.copy(file, copy if file.name.startswith(("LICENSE", "NOTICE", "PLATFORM")) else copy / "posthouse")
        return build_meta.build_wheel(folder)


def build_sdist(folder: str, settings: Settings = None) -> str:
    sys.exit("the source is the whole repository: build a wheel (pip wheel, or python -m build --wheel)")
