#!/usr/bin/env python3
"""Prints each wheel's name, version and licence. It fails if the image would lack the text of a licence.

usage: ops/package/wheel_licences.py WHEEL..."""

import email
import pathlib
import re
import sys
import zipfile

TEXTS = pathlib.Path(__file__).with_name("LICENSE.wheels")


def describe(path: str) -> str:
    with zipfile.ZipFile(path) as wheel:
        names = wheel.namelist()
        (found,) = [name for name in names if re.fullmatch(r"[^/]+\.dist-info/METADATA", name)]
        metadata = email.message_from_string(wheel.read(found).decode())
    classifiers = [one.split(" :: ")[-1] for one in metadata.get_all("Classifier", []) if one.startswith("License ::")]
    licence = metadata["License-Expression"] or metadata["License"] or ", ".join(classifiers)
    if not licence:
        sys.exit(f"wheel_licences: {metadata['Name']} names no licence")
    has_text = any(re.search("LICEN[CS]E|COPYING", name, re.I) for name in names)
    if not has_text and f"Package: {metadata['Name']}\n" not in TEXTS.read_text():
        sys.exit(f"wheel_licences: add the licence of {metadata['Name']} to {TEXTS}")
    return f"  {metadata['Name']:48} {metadata['Version']:32} {licence.splitlines()[0]}"


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    print(*sorted(map(describe, sys.argv[1:]), key=str.lower), sep="\n")
