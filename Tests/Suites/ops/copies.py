#!/usr/bin/env python3
"""Looks in the release programs for copies of types that have none: `copies.py BIN`. Swift 6.3 makes them in some
optimized builds, as an instruction that ends the process where a debug build goes on."""

import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
PROGRAMS = ("posthoused", "posthouse", "libposthouse_agent.so", "mlspeer")
ROOMS = ("Base", "Proto", "Transport", "Registry", "Federation", "Node", "Agent", "Admin")
DECLARED = re.compile(r"\b(?:struct|enum) (\w+)(?:<[^>]*>)?: [^{\n]*~Copyable")
COPIED = re.compile(r"outlined (?:init with )?copy of (?:\w+\.)*(\w+)(?:[?<]|$)", re.MULTILINE)


def declared() -> set[str]:
    """Names of the types without copies."""
    files = (file for room in ROOMS for file in (ROOT / room).rglob("*.swift"))
    return {name for file in files for name in DECLARED.findall(file.read_text())}


def copied(program: pathlib.Path) -> set[str]:
    """Names of the types that the program has a function to copy for."""
    symbols = subprocess.run(["nm", str(program)], capture_output=True, text=True, check=True).stdout
    wanted = "\n".join(line.split()[-1] for line in symbols.splitlines() if line.endswith(("WOc", "WOy")))
    plain = subprocess.run(["swift", "demangle"], input=wanted, capture_output=True, text=True, check=True).stdout
    return set(COPIED.findall(plain))


def main() -> int:
    folder, unique = pathlib.Path(sys.argv[1]), declared()
    wrong, seen = [], 0
    for name in PROGRAMS:
        found = copied(folder / name)
        seen += len(found)
        wrong += [f"{name} copies {one}" for one in sorted(found & unique)]
    if not unique or not seen:
        wrong.append("nothing was found to compare: have the names of symbols changed?")
    print("; ".join(wrong) or f"none of {len(unique)} types, of {seen} copies")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
