"""What the generators of the references share."""

import argparse
import pathlib
import sys
from collections.abc import Iterable, Mapping

ROOT = pathlib.Path(__file__).resolve().parents[2]


def fence(language: str, code: str) -> str:
    return f"```{language}\n{code}\n```"


def table(head: list[str], rows: list[list[str]]) -> str:
    cells = [[" ".join(cell.split()).replace("|", "\\|") for cell in row] for row in [head, ["---"] * len(head), *rows]]
    return "\n".join(f"| {' | '.join(row)} |" for row in cells)


def write_or_check(pages: Mapping[str, Iterable[str]]) -> int:
    """Writes each page from its Markdown blocks, or compares it with --check. Returns the exit status."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a page is stale")
    only_checks = parser.parse_args().check
    status = 0
    for name, blocks in pages.items():
        text = "\n\n".join(block for block in blocks if block) + "\n"
        path = ROOT / name
        if not only_checks:
            path.write_text(text)
        elif not path.exists() or path.read_text() != text:
            print(f"{name}: not fresh, run ops/dev/docs --generate", file=sys.stderr)
            status = 1
    return status
