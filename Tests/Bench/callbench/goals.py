"""The project's goals for speed, as bounds on ratios. A run prints them for the rows that it has measured."""

from typing import Any, NamedTuple

from harness.comparison import OURS, print_lines

# The goals that name the baseline hold against this release.
RELEASE = "0.4.0"


class Goal(NamedTuple):
    nodes: int
    figure: str
    other: str
    bound: float
    is_rate: bool = False


GOALS = (
    Goal(1, "64 in flight: calls/s", "JetStream", 1.1, is_rate=True),
    Goal(3, "64 in flight: calls/s", "JetStream", 1.4, is_rate=True),
    Goal(1, "64 in flight: all CPU, us/call", "baseline", 0.8),
    Goal(1, "64 jobs in flight: jobs/s", "JetStream", 1, is_rate=True),
    Goal(3, "64 jobs in flight: jobs/s", "JetStream", 1, is_rate=True),
    Goal(1, "visit: caller's CPU, us/visit", "JetStream", 2),
    Goal(1, "visit: servers' CPU, us/visit", "JetStream", 2),
    Goal(1, "first result: ms from process start", "JetStream", 1.2),
    Goal(1, "100 streams: disk, B/token", "JetStream", 2),
    Goal(1, "1,000 streams: disk, B/token", "JetStream", 2),
    Goal(1, "send: messages/s", "baseline", 1.4, is_rate=True),
    Goal(1, "post: messages/s", "baseline", 1.4, is_rate=True),
)


def print_goals(report: list[dict[str, Any]], form: str) -> None:
    measured = {(row["nodes"], figure["figure"]): (row, figure) for row in report for figure in row["figures"]}
    lines = [["goal", "nodes", "beside", "bound", "ratio", "each round", "met in"]]
    for goal in GOALS:
        row, figure = measured.get((goal.nodes, goal.figure), (None, None))
        if not figure or goal.other not in figure["ratios"]:
            continue
        if goal.other == "baseline" and not row["versions"]["baseline"].startswith(RELEASE):
            continue
        rounds = figure["rounds"]
        ratios = [ours / theirs for ours, theirs in zip(rounds[OURS], rounds[goal.other], strict=True)]
        met = sum(ratio >= goal.bound if goal.is_rate else ratio <= goal.bound for ratio in ratios)
        lines.append(
            [
                goal.figure,
                str(goal.nodes),
                goal.other,
                f"at {'least' if goal.is_rate else 'most'} {goal.bound:g}",
                f"{figure['ratios'][goal.other]:.2f}",
                " ".join(f"{ratio:.2f}" for ratio in ratios),
                f"{met} of {len(ratios)}",
            ]
        )
    if lines[1:]:
        print_lines(lines, form)
