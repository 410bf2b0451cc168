#!/usr/bin/env python3
"""The two wheels of `make release`: what is in them, and what pip and uv choose for each platform.

pip chooses the native wheel where it fits, and the portable one for macOS, Windows and Alpine. uv locks wasmtime for
macOS and Windows."""

# /// rows
# [wheel-choice]
# shows = "pip and uv choose the right wheel and dependencies for each platform"
# tier = "proof"
# needs = ["network", "module", "beds"]
# pages = true
# seconds = 1800
# ///

import os
import pathlib
import re
import shutil
import sys
import tarfile
import tempfile
import zipfile

from harness import beds
from harness.artifacts import artifact
from harness.node import Report, arguments

MACHINE = os.uname().machine
OTHER_MACHINE = "aarch64" if MACHINE == "x86_64" else "x86_64"
# The tags of each platform, and a word in the name of wasmtime's wheel for it. pip derives no older tags for Linux.
PLATFORMS = {
    "macOS on arm64": ("macosx_14_0_arm64", "macosx"),
    "Windows": ("win_amd64", "win_amd64"),
    "Alpine": ("musllinux_1_2_x86_64 musllinux_1_1_x86_64", "musllinux"),
    f"Linux on {OTHER_MACHINE}": (f"manylinux_2_34_{OTHER_MACHINE} manylinux2014_{OTHER_MACHINE}", OTHER_MACHINE),
    "glibc 2.28": (f"manylinux_2_28_{MACHINE} manylinux2014_{MACHINE}", MACHINE),
}
COMPONENTS = {"bearssl", "libsodium", "pcre2", "sqlite3", "swift", "wasi-libc"}
# The package comes only from the folder, whatever a public index has under its name.
PROJECT = """[project]
name = "app"
version = "1"
requires-python = ">=3.11"
dependencies = ["posthouse"]

[tool.uv]
sources = { posthouse = { index = "release" } }
index = [{ name = "release", url = "wheels", format = "flat", explicit = true }]
"""


def check_contents(report: Report, native: pathlib.Path, portable: pathlib.Path, node: pathlib.Path) -> None:
    with zipfile.ZipFile(native) as wheel:
        report.check("the native wheel has no module", not any(name.endswith(".wasm") for name in wheel.namelist()))
    with zipfile.ZipFile(portable) as wheel:
        in_wheel = {name: wheel.read(name) for name in wheel.namelist()}
    with tarfile.open(node) as package:
        in_package = {file.name: package.extractfile(file).read() for file in package if file.isfile()}
    report.check("the portable wheel has no library", not any(data[:4] == b"\x7fELF" for data in in_wheel.values()))
    report.check("the Node.js package has the same module", in_wheel["posthouse/posthouse.wasm"] in in_package.values())

    notice = next(name for name in in_wheel if name.endswith("/NOTICE"))
    listed = set(re.findall(r"(\S+)=\d\S*$", in_wheel[notice].decode(), re.M))
    report.check("NOTICE lists the module's components", listed >= COMPONENTS, listed)
    texts = [in_wheel.get(notice.replace("NOTICE", f"LICENSE.{component}")) for component in listed]
    report.check("both packages have their licences", all(text in in_package.values() for text in texts))
    report.number(f"native {native.stat().st_size / 1e6:.1f} MB, portable {portable.stat().st_size / 1e6:.1f} MB")


def download(tags: str, *words: object) -> list[str]:
    """The names of the files that pip gets for a platform. Without tags, that is this machine."""
    options = ["--only-binary=:all:", *(f"--platform={tag}" for tag in tags.split())]
    with tempfile.TemporaryDirectory() as folder:
        beds.run(sys.executable, "-m", "pip", "download", "--dest", folder, *options, *words, **beds.PIP)
        return sorted(os.listdir(folder))


def check_pip(report: Report, native: pathlib.Path, portable: pathlib.Path) -> None:
    from_release = ["--no-index", "--find-links", native.parent, "posthouse"]
    files = download("", *from_release)
    report.check("this machine gets the native wheel alone, without an index", files == [native.name], files)
    for platform, (tags, word) in PLATFORMS.items():
        files = download(tags, "--no-deps", *from_release)
        report.check(f"{platform} gets the portable wheel", files == [portable.name], files)
        files = download(tags, f"{portable}[mcp]")
        # wasmtime also has a wheel for any platform, which pip would accept although it lacks the right library.
        chosen = [name for name in files if re.match(rf"mcp-|wasmtime-.*{word}", name)]
        report.check(f"{platform} has wheels of all dependencies, with the extra mcp", len(chosen) == 2, chosen)


def check_lock(report: Report, native: pathlib.Path, portable: pathlib.Path) -> None:
    """uv may read either wheel's requirements. The second lock leaves it only the native wheel to read."""
    uv = beds.FOLDER / "installers/bin/uv"
    for what, wheels in {"both wheels": [native, portable], "the native wheel": [native]}.items():
        with tempfile.TemporaryDirectory() as folder:
            home = pathlib.Path(folder)
            (home / "pyproject.toml").write_text(PROJECT)
            (home / "wheels").mkdir()
            for wheel in wheels:
                shutil.copy(wheel, home / "wheels")
            variables = {"UV_PYTHON": sys.executable, "UV_CACHE_DIR": f"{home}/cache"}
            beds.run(uv, "lock", cwd=home, **variables)
            for target in ("aarch64-apple-darwin", "x86_64-pc-windows-msvc", f"{OTHER_MACHINE}-unknown-linux-gnu"):
                tree = beds.run(uv, "tree", "--frozen", "--python-platform", target, cwd=home, **variables)
                report.check(f"uv's lock of {what} has wasmtime for {target}", "wasmtime" in tree)


def main() -> int:
    a = arguments(__doc__)
    report = Report("wheel-choice")
    if not beds.is_installed("installers"):
        return report.skip(f"ops/dev/beds has not installed pip and uv into {beds.FOLDER}")
    native = artifact(a.bin, "wheel")
    portable = artifact(a.bin, "portable-wheel")
    check_contents(report, native, portable, artifact(a.bin, "node"))
    check_pip(report, native, portable)
    check_lock(report, native, portable)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
