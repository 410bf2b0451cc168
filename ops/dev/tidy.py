#!/usr/bin/env python3
"""Checks every file of the repository for what a reviewer should not have to say: trailing spaces, tabs,
over-long lines and files, a missing last newline, leftover markers, secrets that look real. Arguments limit it to those files."""

import re
import subprocess
import sys

FILE_LINES = 620  # "about 500": a file past this wants to be two
LINE_COLUMNS = 130
GENERATED = re.compile(
    r"^(Proto/Messages/|Tests/Support/TestMessages/|Base/Base/FaultCode\.swift|Node/HttpApi/OpenApiText\.swift"
    r"|Agent/PortWire/Frames/PortFrames\.swift|Node/Console/PageFiles\.swift"
    r"|python/posthouse/_backend/frames\.py|nodejs/src/frames\.ts|LICENSE$|docs/reference/errors\.md)")
TEXT = re.compile(
    r"(\.(swift|c|cpp|h|modulemap|proto|json|ya?ml|py|m?ts|m?js|sh|md|toml|service|txt|supp)$"
    r"|^(Makefile|LICENSE|\.ci/run|\.gitignore|ops/dev/[a-z]+)$)")
CODE = re.compile(r"\.(swift|c|cpp|h|py|m?ts|mjs)$")
# Written in pieces so that this file does not find itself.
MARKERS = re.compile(r"\b(" + "|".join(["TO" + "DO", "FIX" + "ME", "X" + "XX", "HA" + "CK"]) + r")\b")
CONFLICT = re.compile(r"^(<{7}|>{7}|={7})( |$)")
SECRET = re.compile(r"sk_live_[a-z2-7]{40,}|-----BEGIN [A-Z ]*PRIVATE KEY-----")
# An optimised build drops these checks or their texts. A method named `assert` is something else.
SILENT_CHECK = re.compile(r"(?:\bSwift\.|(?<![.\w])(?<!func ))(assert|assertionFailure|precondition|preconditionFailure)\(")
PACKED = re.compile(r"^\s*(?:let |var )?\([^()=]+,[^()=]+\) = \((?:$|[^()]*,)")


def swift_problems(line: str) -> list[str]:
    """Returns what is wrong with a line of the product's Swift source."""
    if line.lstrip().startswith("//"):
        return []
    found = []
    if check := SILENT_CHECK.search(line):
        found.append(f"{check[1]} is silent in an optimised build: use invariant or invariantFailure")
    if PACKED.match(line):
        found.append("packed assignment: write one statement on a line")
    return found


def problems(path: str, text: str) -> list[str]:
    found = []
    lines = text.split("\n")
    generated = GENERATED.match(path)
    prose = path.endswith(".md")
    for number, line in enumerate(lines, 1):
        where = f"{path}:{number}:"
        if line != line.rstrip():
            found.append(f"{where} trailing space")
        if "\t" in line and not path.endswith(("Makefile", ".modulemap")):
            found.append(f"{where} tab")
        if CODE.search(path) and not generated and len(line) > LINE_COLUMNS:
            found.append(f"{where} {len(line)} columns")
        if not prose and MARKERS.search(line):
            found.append(f"{where} leftover marker")
        if CONFLICT.match(line):
            found.append(f"{where} merge conflict")
        if path.endswith(".swift") and not path.startswith(("Tests/", "examples/")):
            found += [f"{where} {problem}" for problem in swift_problems(line)]
        if SECRET.search(line) and not path.startswith("Tests/"):
            found.append(f"{where} looks like a secret")
    if text and not text.endswith("\n"):
        found.append(f"{path}: no newline at the end")
    if text.endswith("\n\n"):
        found.append(f"{path}: blank lines at the end")
    # These are tables, and SwiftPM reads a manifest from one file.
    if path in ("Tests/System/harness/grpc_cases.py", "Package.swift"):
        return found
    if CODE.search(path) and not generated and len(lines) > FILE_LINES:
        found.append(f"{path}: {len(lines)} lines, more than {FILE_LINES}")
    return found


def main() -> int:
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        check=True, capture_output=True).stdout
    count = 0
    found = []
    for path in sys.argv[1:] or sorted(name for name in listed.decode().split("\0") if name):
        if not TEXT.search(path):
            continue
        try:
            with open(path, encoding="utf-8") as file:
                text = file.read()
        except FileNotFoundError:
            continue
        except UnicodeDecodeError:
            found.append(f"{path}: not UTF-8")
            continue
        count += 1
        found += problems(path, text)
    for line in found:
        print(line)
    print(f"{count} files, {len(found)} problems")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
