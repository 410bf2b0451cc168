"""Judges one run of a row by its exit status and its output."""

import dataclasses
import re

SKIPPED_STATUS = 77
# A failed check of a script, of pytest or of Swift Testing. A script's closing line only counts its checks.
FAILED_CHECK = re.compile(r"FAIL (?![^:]*: \d+ of \d+ checks)|(FAILED|ERROR) \S+\.py|✘ Test .* recorded an issue")
# A part that was left out, in the same three forms.
NOT_RUN = re.compile(r"(?:SKIP [^:]*: (?:NOT RUN: )?|SKIPPED |\s*NOT RUN: )(.*)")
# A remark for the table. One that begins with "known: " names a known failure that has occurred.
NOTE = re.compile(r"NOTE (.*)")
FRAME = re.compile(r'File "(.*?)([^/"]*)", line (\d+) in ')
LINE_LIMIT = 600


@dataclasses.dataclass(frozen=True)
class Outcome:
    # "passed", "failed" or "skipped".
    result: str
    # Each thing that went wrong. A failed run has at least one, and another run has none.
    failures: tuple[str, ...] = ()
    # The parts that were left out, or why the whole row was.
    not_run: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


def judge(status: int, output: str, is_late: bool) -> Outcome:
    lines = [line[:LINE_LIMIT] for line in output.splitlines() if line.strip()]
    last = lines[-1] if lines else "no output"
    not_run = tuple(dict.fromkeys(match[1] for line in lines if (match := NOT_RUN.match(line))))
    failures = [line for line in lines if FAILED_CHECK.match(line)]
    if is_late:
        failures.append(f"the time limit has passed{stalled_at(output)}")
    elif status == SKIPPED_STATUS and not failures:
        return Outcome("skipped", not_run=not_run or (last,))
    elif status != 0 and (status != 1 or not failures or ends_with_exception(lines)):
        # A known failure must not hide that the test has stopped afterwards.
        failures.append(f"exit status {status}: {last}")
    notes = tuple(dict.fromkeys(match[1] for line in lines if (match := NOTE.match(line))))
    return Outcome("failed" if failures else "passed", tuple(failures), not_run, notes)


def ends_with_exception(lines: list[str]) -> bool:
    """Whether a traceback follows the last check."""
    marks = [line for line in lines if line.startswith(("PASS ", "Traceback (")) or FAILED_CHECK.match(line)]
    return marks[-1].startswith("Traceback (")


def stalled_at(output: str) -> str:
    """Shortens the stacks that Python prints at the limit: each thread's innermost frame, and those in the tests."""
    threads = []
    for stack in output.split("(most recent call first):")[1:]:
        frames = FRAME.findall(stack)
        if own := [frame for frame in frames if "Tests/" in frame[0] or "python/tests/" in frame[0]]:
            shown = dict.fromkeys(frames[:1] + own[:3])
            threads.append(" < ".join(f"{file}:{line}" for _, file, line in shown))
    return "".join(f"; {thread}" for thread in dict.fromkeys(threads))
