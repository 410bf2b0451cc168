#!/usr/bin/env python3
"""The lines of `posthouse check`, their metrics, the alerts and the runbooks agree with Node/Checks/CheckName.swift."""

# /// rows
# [check-list]
# shows = "the lines of check, their metrics, alerts and runbooks agree"
# tier = "test"
# build = "unoptimised"
# pages = true
# seconds = 60
# ///

import re
import sys

import yaml
from harness.node import ROOT, Node, Report, arguments, poll

# These are the ways in which the sources name a line.
NAMING = r'(?:\bcheck: |problems\.say\(|\b(?:show|each|clustered|overdue)\(|let check = )\s*"([a-z -]+)"'


def cases(path):
    """The raw values of the enum in a file."""
    lines = re.findall(r"^ +case (\w.*)$", (ROOT / path).read_text(), re.M)
    return {one.split(" = ")[-1].strip('"') for line in lines for one in line.split(", ")}


def main():
    a = arguments(__doc__)
    report = Report("check-list")
    listed = cases("Node/Checks/CheckName.swift")

    def same(claim, found):
        report.check(claim, set(found) == listed, set(found) ^ listed or "")

    named = {name for file in (ROOT / "Node").rglob("*.swift") for name in re.findall(NAMING, file.read_text())}
    same("the list has the lines that the sources make", named | cases("Node/Monitoring/WorkProblem.swift"))
    manual = (ROOT / "docs/operating/runbooks/README.md").read_text()
    linked = re.findall(r"^\| \[[^]]+\]\([^)]+\) \|([^|]*)\|", manual, re.M)
    same("each line links to a runbook", re.findall(r"`([a-z -]+)`", "".join(linked)))
    with Node(a.bin) as node:
        pattern = r'^posthouse_check_status\{check="(.+)"\}'
        same("each line is a series", poll(30, lambda: re.findall(pattern, node.metrics(), re.M)))

    groups = yaml.safe_load((ROOT / "ops/prometheus/rules.yml").read_text())["groups"]
    alerts = {rule["alert"]: rule["expr"] for group in groups for rule in group["rules"]}
    for name in ("PosthouseCheckWarning", "PosthouseCheckBad"):
        report.check(f"{name} covers every line", "(posthouse_check_status)" in alerts[name])
    selected = set(re.findall(r'check="(.+?)"', " ".join(alerts.values())))
    report.check("the alerts select only lines that exist", selected <= listed, selected - listed or "")
    pages = ("operating/runbooks/README.md", "compatibility/slim.md")
    explained = {name for page in pages for name in re.findall(r"Posthouse\w+", (ROOT / "docs" / page).read_text())}
    report.check("each alert has a runbook", set(alerts) <= explained, set(alerts) - explained or "")

    views = (ROOT / "Node/Console/page/views.js").read_text()
    cards = re.findall(r'"(\w+)/([\w-]+)"', (ROOT / "Node/Checks/CheckName.swift").read_text())
    absent = [card for view, card in cards if f'"#{view}":' not in views or f'card("{card}"' not in views]
    report.check("the console has each line's card", cards and not absent, absent or "")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
