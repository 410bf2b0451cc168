#!/usr/bin/env python3
"""Writes the page of all benchmarks' results, and the main figures into the benchmarks' page and the README.

docs/benchmarks.json has the figures of `bench calls`, and docs/benchmarks.toml all others. In a written page, a block
lies between `<!-- figures: NAME -->` and `<!-- end of figures -->`. docs_check.py fails for a stale block or page."""

import json
import pathlib
import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

ROOT = pathlib.Path(__file__).resolve().parents[2]
RESULTS = "docs/benchmarks.json"
MEASUREMENTS = "docs/benchmarks.toml"
RESULTS_PAGE = "docs/reference/benchmark-results.md"
PAGES = ("docs/benchmarks.md", "README.md")
BLOCK = re.compile(r"^<!-- figures: (\S+) -->\n.*?^<!-- end of figures -->$", re.M | re.S)
OURS = "Posthouse"
# With more of a core in use by other work, times are not to be trusted.
QUIET_CORES = 0.25

RESULTS_HEAD = f"""# Benchmark results

<!-- Made from {RESULTS} and {MEASUREMENTS} by ops/dev/docs_figures.py. Do not edit. -->

This page has every measured figure, with its command and method.
[Benchmarks](../benchmarks.md) explains the main ones."""

# The rows of the file, by `name/nodes`.
Results = Mapping[str, Any]
# The tables of docs/benchmarks.toml, whose opening comment describes their keys.
Measurements = Mapping[str, Any]


class Table(NamedTuple):
    title: str
    others: Sequence[str]
    # For each row of the file, a pattern for the figures to show.
    figures: Mapping[str, str]


class Headline(NamedTuple):
    workload: str
    row: str
    figure: str
    is_rate: bool


CALLS = ("JetStream", "JetStream, unstored")
STREAMS = "p50|all CPU|disk"
JOBS = "p50|jobs/s"
TABLES = {
    "one-node": Table("one node", CALLS, {"latency/1": "p50", "rate/1": "calls/s|' CPU|'s CPU"}),
    "three-nodes": Table("three nodes", CALLS, {"latency/3": "p50", "rate/3": "calls/s|servers'", "idle/3": ""}),
    "jobs": Table("one node", ["JetStream", "Celery", "Taskiq", "Temporal"], {"jobs/1": JOBS}),
    "replicated-jobs": Table("three nodes", ["JetStream"], {"jobs/3": JOBS}),
    "visits": Table(
        "one node", ["JetStream"], {"start/1": "process start", "visits/1": "p50|servers'|caller's", "idle/1": ""}
    ),
    "payloads": Table(
        "one node",
        ["JetStream"],
        {
            "prompt/1": "p50|calls/s|all CPU",
            "large/1": "",
            "tokens/1": "",
            "paced/1": STREAMS,
            "crowd/1": STREAMS,
            "channel/1": "messages/s",
        },
    ),
    "main-payloads": Table(
        "one node",
        ["JetStream"],
        {"prompt/1": "calls/s", "tokens/1": "", "paced/1": "p50|disk", "channel/1": "send: messages/s"},
    ),
    "release": Table("one node", ["baseline"], {"rate/1": "all CPU", "channel/1": "messages/s"}),
}
HEADLINES = (
    Headline("[Calls a second](docs/benchmarks.md#calls), 1 KiB each, 64 in flight", "rate/1", "calls/s", True),
    Headline("[Jobs a second](docs/benchmarks.md#jobs), each synced to disk", "jobs/1", "jobs/s", True),
    Headline(
        "Median delay of a [token](docs/benchmarks.md#prompts-streams-and-channels), in 100 paced streams",
        "paced/1",
        "delay p50",
        False,
    ),
)


def figures(results: Results, row: str, pattern: str) -> list[Any]:
    return [figure for figure in results.get(row, {}).get("figures", []) if re.search(pattern, figure["figure"])]


def show(value: float | None) -> str:
    if value is None:
        return "-"
    digits = 2 if value < 10 else 1 if value < 100 else 0
    return f"{value:,.{digits}f}"


def markdown(lines: list[list[str]], alignment: str) -> str:
    lines = [lines[0], ["---"] + [alignment] * (len(lines[0]) - 1), *lines[1:]]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def table_block(table: Table, results: Results) -> str:
    versions = {results[row]["versions"].get("baseline", "baseline") for row in table.figures if row in results}
    lines = [[table.title, OURS]]
    for name in table.others:
        lines[0] += [", ".join(sorted(versions)) if name == "baseline" else name, "ratio"]
    for row, pattern in table.figures.items():
        for figure in figures(results, row, pattern):
            line = [figure["figure"], show(figure["medians"][OURS])]
            for name in table.others:
                line += [show(figure["medians"].get(name)), show(figure["ratios"].get(name))]
            lines.append(line)
    return markdown(lines, "--:")


def is_loaded(row: Mapping[str, Any]) -> bool:
    return bool(row["busy_cores"] > QUIET_CORES)


def conditions_block(results: Results) -> str:
    """One line for each set of conditions under which rows have run."""
    groups: dict[str, list[str]] = {}
    for name, row in results.items():
        state = "**loaded by other work, so the times mean little**" if is_loaded(row) else "otherwise idle"
        key_exchanges = ", ".join(sorted(set(row["tls"].values()) - {"no TLS"}))
        text = (
            f"commit {row['commit']}, {row['rounds']} × {row['seconds']:g} s, TLS with {key_exchanges}; "
            f"{row['machine']}, {state}."
        )
        groups.setdefault(text, []).append(name)
    usual, *others = sorted(groups, key=lambda text: -len(groups[text]))
    lines = [f"- {'Most' if others else 'All'} rows: {usual}"]
    return "\n".join(lines + [f"- {', '.join(groups[text])}: {text}" for text in others])


def headlines_block(results: Results) -> str:
    lines = [["on one node", "Posthouse's figure", "faster"]]
    for headline in HEADLINES:
        for figure in figures(results, headline.row, headline.figure):
            ratio = round(figure["ratios"]["JetStream"], 1)
            faster = "neither" if ratio == 1 else OURS if (ratio > 1) == headline.is_rate else "JetStream"
            lines.append([headline.workload, f"{ratio:.1f} times JetStream's", faster])
    loaded = any(is_loaded(results[headline.row]) for headline in HEADLINES if headline.row in results)
    return markdown(lines, "---") + ("\n\n**The machine was loaded by other work.**" if loaded else "")


def with_fresh_figures(text: str, results: Results) -> str:
    def block(match: re.Match[str]) -> str:
        name = match[1]
        if name == "conditions":
            body = conditions_block(results)
        elif name == "headlines":
            body = headlines_block(results)
        else:
            body = table_block(TABLES[name], results)
        return f"<!-- figures: {name} -->\n\n{body}\n\n<!-- end of figures -->"

    return BLOCK.sub(block, text)


def measurement_blocks(measurement: Measurements, results: Results) -> Iterator[str]:
    if "call_tables" in measurement:
        tables = [table_block(TABLES[name], results) for name in measurement["call_tables"]]
        yield from (f"### {measurement['title']}", measurement["method"], *tables)
    elif measurement["results"]:
        yield f"### {measurement['title']}"
        command = f"Command: `{measurement['command']}`. " if "command" in measurement else ""
        yield f"{command}Commit: {measurement['commit']}."
        yield from (measurement.get("method", ""), measurement["results"])


def results_page(results: Results, measurements: Measurements) -> str:
    blocks = [RESULTS_HEAD, measurements["conditions"]]
    for name, part in measurements.items():
        if isinstance(part, dict):
            blocks += [f"## {part['title']}", part.get("introduction", "")]
            blocks += [conditions_block(results)] if name == "calls" else []
            for measurement in part.values():
                if isinstance(measurement, dict):
                    blocks += measurement_blocks(measurement, results)
    return "\n\n".join(block.strip() for block in blocks if block) + "\n"


def read_measurements() -> Measurements:
    return tomllib.loads((ROOT / MEASUREMENTS).read_text())


def read_results() -> Results:
    results: Results = json.loads((ROOT / RESULTS).read_text())
    return results


def check_figures(texts: Mapping[str, str], results: Results) -> list[str]:
    return [
        f"{page}: its figures differ from {RESULTS}, run ops/dev/docs_figures.py"
        for page in PAGES
        if not BLOCK.search(texts[page]) or with_fresh_figures(texts[page], results) != texts[page]
    ]


def check_results_page(text: str, results: Results, measurements: Measurements) -> list[str]:
    is_fresh = text == results_page(results, measurements)
    return [] if is_fresh else [f"{RESULTS_PAGE}: not fresh, run ops/dev/docs_figures.py"]


def main() -> None:
    (ROOT / RESULTS_PAGE).write_text(results_page(read_results(), read_measurements()))
    for page in PAGES:
        file = ROOT / page
        file.write_text(with_fresh_figures(file.read_text(), read_results()))


if __name__ == "__main__":
    main()
