#!/usr/bin/env python3
"""Tables of test results: a row for each test, replaced when that test runs again and by nothing else. The last column
says which commit it was (`+`: with changes) and the day. A page has one table for each kind of counts.

  record.py write PAGE COUNTS NAME SHOWS RESULT SECONDS FIGURES
  record.py states PAGE COUNTS NAME...   a line for each: name, tab, state; "passed ..." needs no second run
  record.py commit PAGE                  the commit, as a row would name it now"""

import datetime
import os
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
COLUMNS = ["test", "what it shows", "result", "time", "figures", "run on"]
HEAD = f"| {' | '.join(COLUMNS)} |\n|{'---|' * len(COLUMNS)}\n"
FIGURES = 400  # characters
UNKNOWN = "unknown"
# Names the commit that the programs under test were built from. A run takes hours, and the checkout may move meanwhile.
BUILT_FROM = "POSTHOUSE_TEST_COMMIT"


def git(*words: str) -> str:
    return subprocess.run(["git", *words], capture_output=True, text=True, cwd=ROOT).stdout


def is_change(status: str, page: pathlib.Path) -> bool:
    """For a line of `git status`. A new file in a folder may be compiled; one at the top, as nohup.out, is not."""
    name = status[3:]
    return ROOT / name != page and not (status.startswith("??") and "/" not in name)


def commit(page: pathlib.Path) -> str:
    head = git("rev-parse", "--short", "HEAD").strip() or UNKNOWN
    statuses = git("status", "--porcelain", "--untracked-files=all").splitlines()
    now = head + "+" * any(is_change(status, page) for status in statuses)
    built = os.environ.get(BUILT_FROM, now)
    return now if built == now else built.rstrip("+") + "+"


def row(page: pathlib.Path, name: str, shows: str, result: str, seconds: float, figures: str) -> str:
    day = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%d")
    texts = [name, shows, result, f"{seconds:.0f} s", " ".join(figures.split())[:FIGURES], f"{commit(page)}, {day}"]
    return "| " + " | ".join(text.replace("|", "\\|") for text in texts) + " |"


def cells(line: str) -> list[str]:
    return [cell.strip().replace("\\|", "|") for cell in re.split(r"(?<!\\)\|", line)[1:-1]]


def with_row(block: str, name: str, line: str, keep: bool) -> str:
    """The text between the markers with `line` in place of that test's row, or behind the last one. `keep`: a row
    that is there stays."""
    lines = block.splitlines()
    rows = [number for number, text in enumerate(lines) if text.startswith("|")]
    if not rows:
        return block + ("\n" if block.strip() else "") + HEAD + line + "\n"
    for number in rows[2:]:
        if cells(lines[number])[0] == name:
            lines[number] = lines[number] if keep else line
            break
    else:
        lines.insert(rows[-1] + 1, line)
    return "\n".join(lines) + "\n"


def around_table(page: pathlib.Path, counts: str) -> tuple[str, str, str]:
    """The page's text before, of and after the table for these counts. A page without one gets it at its end."""
    begin, end = f"<!-- {counts}: begin -->\n", f"<!-- {counts}: end -->"
    text = page.read_text() if page.exists() else "# Proofs\n"
    if begin not in text and end not in text:
        text += f"\n## Counts: {counts}\n\n{begin}{end}\n"
    head, _, rest = text.partition(begin)
    if end not in rest:
        raise SystemExit(f"{page} has only one of the markers {begin.strip()} ... {end}")
    block, _, tail = rest.partition(end)
    return head + begin, block, end + tail


def record(path: str, counts: str, name: str, shows: str, result: str, seconds: float, figures: str) -> None:
    """A test that was skipped takes no result away."""
    page = pathlib.Path(path).resolve()
    head, block, tail = around_table(page, counts)
    line = row(page, name, shows, result, seconds, figures)
    page.parent.mkdir(parents=True, exist_ok=True)
    fresh = page.with_suffix(".new")
    fresh.write_text(head + with_row(block, name, line, keep=result == "SKIP") + tail)
    os.replace(fresh, page)


def state(found: list[str] | None, now: str) -> str:
    """Begins with "passed" only for a row that proves the checkout as it is: same commit, no changes then or now."""
    if found is None:
        return "not run"
    result, seconds, ran_on = found[2], found[3], found[5].split(",")[0]
    if result != "PASS":
        return f"{result} on {ran_on}"
    if ran_on != now or now.endswith("+") or now == UNKNOWN:
        return f"stale: PASS on {ran_on}, the checkout is {now}"
    return f"passed on {ran_on} in {seconds}"


def rows_of(page: pathlib.Path, counts: str) -> dict[str, list[str]]:
    table = map(cells, around_table(page, counts)[1].splitlines())
    return {found[0]: found for found in table if len(found) == len(COLUMNS)}


def passed(path: str, counts: str) -> set[str]:
    """The tests whose latest run has passed, on any commit."""
    return {name for name, found in rows_of(pathlib.Path(path), counts).items() if found[2] == "PASS"}


def states(path: str, counts: str, names: list[str]) -> dict[str, str]:
    page = pathlib.Path(path).resolve()
    rows = rows_of(page, counts)
    now = commit(page)
    return {name: state(rows.get(name), now) for name in names}


def main() -> int:
    match sys.argv[1:]:
        case ["write", page, counts, name, shows, result, seconds, figures]:
            record(page, counts, name, shows, result, float(seconds), figures)
        case ["states", page, counts, *names]:
            for name, text in states(page, counts, names).items():
                print(f"{name}\t{text}")
        case ["commit", page]:
            print(commit(pathlib.Path(page).resolve()))
        case _:
            print(__doc__, file=sys.stderr)
            return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
