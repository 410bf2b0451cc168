#!/usr/bin/env python3
"""Lists the cycles of types in a folder of Swift sources, and fails when one is too long.

  usage: ops/dev/type_cycles.py FOLDER

A type uses each top-level type of the folder that its code names. Its extensions and nested types count as part of it.
The sources are read as text, as `swift format` lays them out.
"""

import re
import sys
from collections.abc import Iterable
from pathlib import Path

CYCLE_LINES = 1_500
DECLARATION = re.compile(
    r"^(?:[@\w]+ )*(class|struct|enum|protocol|actor|extension) (\w+)(?:[^\n]*\}$|.*?^\})", re.MULTILINE | re.DOTALL
)
COMMENT = re.compile(r"(?:^|\s)//.*")


def read_types(sources: Iterable[str]) -> dict[str, str]:
    """Returns the text of each type that the sources declare, with its extensions."""
    found = [match for source in sources for match in DECLARATION.finditer(source)]
    names = {match[2] for match in found if match[1] != "extension"}
    return {name: "".join(match[0] + "\n" for match in found if match[2] == name) for name in names}


def cycles(types: dict[str, str]) -> list[tuple[int, list[str]]]:
    """Returns the lines and names of each group of types that all reach each other, the longest first."""
    reach = {name: types.keys() & re.findall(r"\w+", COMMENT.sub("", text)) for name, text in types.items()}
    for step in types:
        for reached in reach.values():
            if step in reached:
                reached.update(reach[step])
    groups = {frozenset(other for other in reach[name] if name in reach[other]) for name in types}
    sized = [(sum(types[name].count("\n") for name in group), sorted(group)) for group in groups if len(group) > 1]
    return sorted(sized, reverse=True)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    types = read_types(path.read_text(encoding="utf-8") for path in Path(sys.argv[1]).rglob("*.swift"))
    if not types:
        sys.exit(f"{sys.argv[1]} has no Swift types")
    found = cycles(types)
    for lines, names in found:
        print(f"{lines} lines: {', '.join(names)}")
    if found and found[0][0] > CYCLE_LINES:
        sys.exit(f"a cycle has more than {CYCLE_LINES} lines: give the lower type a value or an event instead")


if __name__ == "__main__":
    main()
