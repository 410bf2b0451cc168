"""What pip calls to make the wheel of a checkout, or of a git URL. It works on a copy: the checkout stays as it is.

The agent library in it is built from Swift source, or taken from the folder in `--config-settings library=FOLDER`
(as `ops/dev/library FOLDER` fills it). A build from source uses the TLS libraries of its machine. A folder with
posthouse.wasm in place of the library gives the wheel for any platform.

``pip install ./python`` and ``pip install git+URL`` build from source. They require Linux and Swift, and take several
minutes."""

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
BUILT_FILES = shutil.ignore_patterns("__pycache__", ".*_cache", "build", "*.egg-info", "*.so*", "*.wasm")

Settings = dict[str, str] | None


def _library(settings: Settings, copy: pathlib.Path) -> pathlib.Path:
    return pathlib.Path((settings or {}).get("library") or copy.parent / "library")


def _add_library(library: pathlib.Path, copy: pathlib.Path) -> None:
    for file in library.iterdir():
        shutil.copy(file, copy if file.name.startswith(("LICENSE", "NOTICE", "PLATFORM")) else copy / "posthouse")


@contextlib.contextmanager
def _copy(settings: Settings) -> Iterator[pathlib.Path]:
    """A copy of this folder with the library of the settings, if any. It is the current folder meanwhile."""
    before = os.getcwd()
    with tempfile.TemporaryDirectory(prefix="posthouse-wheel-") as folder:
        copy = pathlib.Path(folder, "python")
        shutil.copytree(HERE, copy, ignore=BUILT_FILES)
        shutil.copy(ROOT / "LICENSE", copy)
        if (library := _library(settings, copy)).exists():
            _add_library(library, copy)
        os.chdir(copy)
        try:
            yield copy
        finally:
            os.chdir(before)


def get_requires_for_build_wheel(settings: Settings = None) -> list[str]:
    """This is the first call, so it reports a missing tool."""
    if not (settings or {}).get("library"):
        if sys.platform != "linux":
            sys.exit("posthouse can be built only on Linux: install a release's posthouse-VERSION-py3-none-any.whl")
        done = subprocess.run([MAKER, "--missing"], stderr=subprocess.PIPE, text=True)
        if done.returncode != 0:
            sys.exit(done.stderr.strip())
        if not shutil.which("patchelf"):
            return ["patchelf"]
    return []


def prepare_metadata_for_build_wheel(folder: str, settings: Settings = None) -> str:
    with _copy(settings):
        return build_meta.prepare_metadata_for_build_wheel(folder)


def build_wheel(folder: str, settings: Settings = None, metadata: str | None = None) -> str:
    with _copy(settings) as copy:
        if not (library := _library(settings, copy)).exists():
            subprocess.run([MAKER, "--library", library], check=True)
            _add_library(library, copy)
        return build_meta.build_wheel(folder)


def build_sdist(folder: str, settings: Settings = None) -> str:
    sys.exit("the source is the whole repository: build a wheel (pip wheel, or python -m build --wheel)")
