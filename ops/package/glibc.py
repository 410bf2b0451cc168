#!/usr/bin/env python3
"""Lets ELF files from Debian 12 load with glibc 2.34 and the libstdc++ of GCC 11, and prints their wheel tag.

  usage: ops/package/glibc.py FILE ...

The files are changed in place. If they still require a newer symbol, the tag is that of this machine's glibc.
Relinking would not reach Debian's RocksDB, and a bundled libstdc++ would require glibc 2.36."""

import os
import pathlib
import platform
import re
import subprocess
import sys

# The newest symbol versions of RHEL 9 and Amazon Linux 2023.
BASELINE = {"GLIBC": (2, 34), "GLIBCXX": (3, 4, 29), "CXXABI": (1, 3, 13), "GCC": (11, 0)}
# These symbols have an older version with the same signature, which every newer system keeps.
OLDER = {
    # Swift's Glibc overlay links this one. The older version adds SVID's error handling.
    "hypotf@GLIBC_2.35": {"GLIBC_2.2.5", "GLIBC_2.17"},
    # RocksDB calls std::condition_variable::wait. The versions differ only under pthread_cancel, which we never call.
    "_ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE@GLIBCXX_3.4.30": {"GLIBCXX_3.4.11"},
}
# The offsets of vna_hash and vna_name in an Elf64_Vernaux. Each field has four bytes.
NAME_FIELDS = (0, 8)


def readelf(option: str, path: pathlib.Path) -> str:
    return subprocess.check_output(["readelf", "--wide", option, path], text=True, env=os.environ | {"LC_ALL": "C"})


def required_versions(path: pathlib.Path) -> dict[int, str]:
    """Returns the symbol versions that the loader must find, by the offset of their Elf64_Vernaux in the file."""
    section = readelf("--version-info", path).partition("Version needs section")[2]
    if not (start := re.search(r"Offset: (\w+)", section)):
        return {}
    entries = re.findall(r"^ +(\w+): +Name: (\S+)", section, re.M)
    return {int(start[1], 16) + int(offset, 16): name for offset, name in entries}


def is_too_new(version: str) -> bool:
    if version.startswith("GLIBC_ABI_"):
        return True
    family, _, number = version.rpartition("_")
    if family not in BASELINE or not number[:1].isdigit():
        return False
    return tuple(map(int, number.split("."))) > BASELINE[family]


def lower(path: pathlib.Path) -> list[str]:
    """Renames each required version that only a symbol of OLDER uses. Returns the requirements that remain too new."""
    versions = required_versions(path)
    remaining: list[str] = []
    for offset, version in versions.items():
        if not is_too_new(version):
            continue
        symbols = re.findall(rf"\S+@{re.escape(version)}(?=\s)", readelf("--dyn-syms", path))
        older = OLDER.get(symbols[0], set()) if len(symbols) == 1 else set()
        # The string table cannot grow in place, so the name comes from another entry.
        source = next((place for place, name in versions.items() if name in older), None)
        if source is None:
            remaining += symbols or [version]
            continue
        with path.open("r+b") as file:
            for field in NAME_FIELDS:
                os.pwrite(file.fileno(), os.pread(file.fileno(), 4, source + field), offset + field)
    return remaining


def main() -> None:
    if len(sys.argv) < 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    remaining = [f"{path.name} requires {symbol}" for path in map(pathlib.Path, sys.argv[1:]) for symbol in lower(path)]
    glibc = platform.libc_ver()[1] if remaining else "2.34"
    if remaining:
        print(f"glibc: these files are for glibc {glibc} or newer, because {remaining[0]}", file=sys.stderr)
    print(f"manylinux_{glibc.replace('.', '_')}_{platform.machine()}")


if __name__ == "__main__":
    main()
