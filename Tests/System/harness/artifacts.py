"""The files of `make release`. POSTHOUSE_RELEASE names a finished release; without it, the tests make one."""

import hashlib
import os
import pathlib
import subprocess

from harness.history import do_once
from harness.node import ROOT, Report

PATTERNS = {
    "tarball": "posthouse-[0-9]*.tar.gz",
    "server-wheel": "posthouse_server-*.whl",
    "wheel": "posthouse-*-manylinux_*.whl",
    "portable-wheel": "posthouse-*-py3-none-any.whl",
    "node": "posthouse-node-*.tgz",
    "deb": "posthouse_*.deb",
    "image": "posthouse-image-*.tar.gz",
    "gateway-image": "posthouse-gateway-image-*.tar.gz",
    "chart": "posthouse-chart-*.tgz",
    "components": "COMPONENTS-*.txt",
}
BUILT = ("posthoused", "posthouse", "agentanycastd", "libposthouse_agent.so")
PACKAGED = ("ops", "python", "nodejs", "include", "Agent/Module", "Clib")


def fingerprint(programs: pathlib.Path) -> str:
    """Changes whenever a program or a packaged source file does."""
    names = subprocess.check_output(["git", "ls-files", "-co", "--exclude-standard", *PACKAGED], cwd=ROOT, text=True)
    paths = [programs / name for name in BUILT] + [ROOT / name for name in names.splitlines()]
    return hashlib.sha256(
        repr([(path, path.stat().st_mtime_ns) for path in paths if path.exists()]).encode()
    ).hexdigest()


def release_folder(programs: str | pathlib.Path) -> pathlib.Path:
    if given := os.environ.get("POSTHOUSE_RELEASE"):
        return pathlib.Path(given).resolve()
    if os.geteuid() != 0 or os.confstr("CS_GNU_LIBC_VERSION") != "glibc 2.36":
        raise SystemExit(Report("release").skip("root makes a release on Debian 12; POSTHOUSE_RELEASE can name one"))
    home = ROOT / "build/tested-release"

    def make() -> None:
        for marker in home.glob("*.made"):
            marker.unlink()
        subprocess.run([ROOT / "ops/package/release", programs, home / "files"], check=True)

    do_once(home / f"{fingerprint(pathlib.Path(programs).resolve())}.made", make)
    return home / "files"


def artifact(programs: str | pathlib.Path, kind: str) -> pathlib.Path:
    return artifact_in(release_folder(programs), kind)


def artifact_in(folder: pathlib.Path, kind: str) -> pathlib.Path:
    found = list(folder.glob(PATTERNS[kind]))
    if len(found) != 1:
        raise FileNotFoundError(f"{folder} has {len(found)} files named {PATTERNS[kind]}, not one")
    return found[0]
