"""Bare systems without Swift, in which a release is installed as its users install it. They require root."""

import pathlib
import platform
import shutil
import subprocess

from harness.debian import PATH, run
from harness.node import ROOT

# The versions of RHEL 9 and Amazon Linux 2023.
OLD_LIBRARIES = ("libstdcxx-ng=11.2", "libgcc-ng=11.2", "libzlib=1.2.11")
OLD_GLIBC = f"sysroot_linux-{'64' if platform.machine() == 'x86_64' else platform.machine()}=2.34"


def bare_debian(suite: str) -> pathlib.Path:
    return pathlib.Path(subprocess.check_output([ROOT / "ops/package/root", suite], text=True).strip())


def conda(prefix: pathlib.Path, *words: str) -> None:
    run("micromamba", "create", "-qy", "--prefix", prefix, "--override-channels", "--channel=conda-forge", *words)


class Root:
    """A copy of a minimal Debian, with the given files in /release."""

    def __init__(self, path: pathlib.Path, suite: str, files: list[pathlib.Path]) -> None:
        self.path = path
        run("cp", "-a", bare_debian(suite), path)
        run("cp", "-L", "/etc/resolv.conf", "/etc/hosts", path / "etc")
        (path / "release").mkdir()
        run("install", "-m644", *files, path / "release")

    def _entry(self, user: int) -> list[str]:
        """The words that enter the root. All processes there end with the first one."""
        namespaces = ["unshare", "--pid", "--kill-child", f"--root={self.path}", "--mount-proc"]
        return [
            "timeout",
            "--signal=KILL",
            "600",
            *namespaces,
            f"--setuid={user}",
            f"--setgid={user}",
            "env",
            "-i",
            PATH,
        ]

    def install(self, *packages: str) -> None:
        script = (
            'apt-get update && apt-get install -y --no-install-recommends -o DPkg::Options::=--force-unsafe-io "$@"'
        )
        run(*self._entry(0), "DEBIAN_FRONTEND=noninteractive", "sh", "-ec", script, "sh", *packages)

    def shell(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs a script offline, as a user who has no name, in a new home that links to the files."""
        network = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
        home = 'HOME=$(mktemp -d); export HOME; cd "$HOME"; ln -s /release/* .\n'
        return run(*network, *self._entry(1234), "sh", "-ec", home + script, check=False)

    def use_old_libraries(self) -> None:
        """Replaces glibc and its neighbours. Debian's Python does not run then, so conda-forge's takes its place."""
        old = self.path / "opt/old"
        conda(old, "--no-deps", OLD_GLIBC, *OLD_LIBRARIES)
        system = self.path / f"usr/lib/{platform.machine()}-linux-gnu"
        for library in [*old.glob("*/sysroot/lib64/*.so.?"), *old.glob("lib/*.so.?")]:
            if (system / library.name).exists():
                (system / library.name).unlink()
                shutil.copy(library, system)
        conda(self.path / "opt/python", "python=3.11")
        for newer in self.path.glob("opt/python/lib/libstdc++*"):
            newer.unlink()
        # A virtual environment finds the standard library from the path by which its Python was started.
        launcher = self.path / "usr/local/bin/python3"
        launcher.write_text('#!/bin/sh\nexec /opt/python/bin/python3.11 "$@"\n')
        launcher.chmod(0o755)
