#!/usr/bin/env python3
"""The files operators begin with: every configuration of ops/config is one that posthoused takes, the sockets of the unit
are those of the configuration, the page of metrics is what nodes say, and alerts and the Grafana dashboard ask for
metrics that exist. `posthouse check`, `top` and `usage` against a node and a cluster.

--write  makes docs/reference/metrics.md anew from what the nodes say"""

# /// rows
# [ops]
# shows = "configurations, units, alerts, metrics page; check, top, usage"
# tier = "ci"
# pages = true
# seconds = 180
# ///

import json
import pathlib
import re
import subprocess
import sys
import tempfile
import tomllib

from harness.cluster import Cluster
from harness.node import ROOT, Node, Report, arguments, poll

PAGE = ROOT / "docs/reference/metrics.md"
HEAD = """# Metrics

<!-- Made from what nodes say by Tests/System/operations/ops_files.py --write. Do not edit. -->

`GET /metrics` of the HTTP API, in Prometheus' text format: of a node alone, with a registry and a libp2p relay, and in a
cluster. Who may ask: [operating](../operating/access.md#who-is-an-operator). Alerts: [rules.yml](../../ops/prometheus/rules.yml).

| metric | type | labels | what it says |
|---|---|---|---|
"""


def described(text: str) -> dict[str, tuple[str, set[str], str]]:
    """name: (type, labels, help) of a page of metrics."""
    kinds = dict(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.M))
    helps = dict(re.findall(r"^# HELP (\S+) (.*)$", text, re.M))
    labels: dict[str, set[str]] = {}
    for name, inside in re.findall(r"^([a-z_]+)\{([^}]*)\}", text, re.M):
        labels.setdefault(name, set()).update(re.findall(r"(\w+)=\"", inside))
    # These have series only while the cluster has peers.
    labels |= {name: {"peer_cluster"} for name in kinds if name.startswith("posthouse_peer_")}
    labels |= {name: labels.get(f"{name}_count", set()) for name, kind in kinds.items() if kind == "histogram"}
    return {name: (kind, labels.get(name, set()), helps.get(name, "")) for name, kind in kinds.items()}


def page(metrics: dict[str, tuple[str, set[str], str]]) -> str:
    return HEAD + "".join(
        f"| `{name}` | {kind} | {', '.join(f'`{label}`' for label in sorted(labels))} | {text} |\n"
        for name, (kind, labels, text) in sorted(metrics.items()))


def configurations(report: Report, programs: str) -> None:
    files = sorted((ROOT / "ops/config").rglob("*.toml"))
    report.check("there are configurations", len(files) >= 12, len(files))
    for file in files:
        done = subprocess.run([f"{programs}/posthouse", "config", "show", "--config", str(file), "-o", "json"],
                              capture_output=True, text=True, env={"HOME": "/"}, timeout=30)
        report.check(f"{file.relative_to(ROOT)} is one that posthoused takes", done.returncode == 0,
                     done.stderr if done.returncode else "")
    clusters = [("three-nodes", ""), ("two-regions", ""), ("three-regions", ""),
                ("federated", "alpha"), ("federated", "beta")]
    for folder, side in clusters:
        nodes = [tomllib.loads(file.read_text()) for file in files
                 if file.parent.name == folder and file.name.startswith(side)]
        places = [node["cluster"]["listen"] for node in nodes]
        founders = [node["node_name"] for node in nodes if not node["cluster"]["seeds"]]
        report.check(f"{folder} {side}: every node has an address of its own, one founds, seeds are nodes",
                     len(set(places)) == len(nodes) > 1 and len(founders) == 1
                     and all(set(node["cluster"]["seeds"]) <= set(places) for node in nodes))
    single = tomllib.loads((ROOT / "ops/config/single.toml").read_text())
    unit = (ROOT / "ops/systemd/posthoused.socket").read_text()
    report.check("the socket unit listens where the configuration says",
                 set(re.findall(r"^ListenStream=(\S+)$", unit, re.M))
                 == {single[name] for name in ("grpc", "http", "grpc_tls", "http_tls")} | {single["registry"]["listen"]})
    with tempfile.TemporaryDirectory() as home:
        bad = pathlib.Path(home, "bad.toml")
        bad.write_text('grpc = "127.0.0.1:0"\n[tls]\ncert = "nofile"\nkey = "nofile"\n')
        for more, wanted in ([], 0), (["--grpc-tls", "127.0.0.1:0"], 2):
            done = subprocess.run([f"{programs}/posthoused", "--check", "--config", str(bad), "--data", home, *more],
                                  capture_output=True, text=True, timeout=30)
            report.check(f"posthoused --check ends with {wanted}", done.returncode == wanted
                         and (wanted == 0 or "there is no file nofile" in done.stderr), done.stdout + done.stderr)


def one_node(report: Report, programs: str) -> dict:
    with Node(programs, extra=["--registry", "127.0.0.1:0", "--p2p", "127.0.0.1:0"]) as node:
        node.create_tenant("acme")
        found = json.loads(node.posthouse("check", "-o", "json").stdout)
        report.check("check: a node of its own is well", all(row["result"] != "bad" for row in found)
                     and {"node", "restart", "disk", "memory", "auth", "tenants"} == {row["check"] for row in found}, found)
        lines = [json.loads(line) for line in
                 node.posthouse("top", "-n", "2", "--interval", "200ms", "-o", "jsonl").stdout.splitlines()]
        report.check("top: as many lines as asked for", len(lines) == 2 and lines[0]["ready"], lines)
        used = json.loads(node.posthouse("usage", "-o", "json").stdout)
        report.check("usage: every tenant", [row["tenant"] for row in used] == ["acme"], used)
        return described(node.metrics())


def a_cluster(report: Report, a) -> dict:
    with Cluster(a, report, nodes=2) as cluster:
        done = cluster.run("n1", "check", "-o", "json")
        found = {row["check"]: row for row in json.loads(done.stdout)}
        report.check("check: members, metadata, slots and versions are well", done.returncode == 0 and all(
            found[name]["result"] == "ok" for name in ("members", "metadata", "slots", "versions")), found)
        said = subprocess.run([f"{a.bin}/posthoused", "--version"], capture_output=True, text=True).stdout
        build = said.strip().removeprefix("posthoused ")
        report.check("check: the nodes' version and commit are those of --version, the version that of VERSION",
                     build in found["versions"].values()
                     and build.split()[0] == (ROOT / "VERSION").read_text().strip(), (said, found["versions"]))
        metrics = described(cluster['n1'].metrics())
        cluster["n2"].kill9()
        def missed():
            rows = json.loads(cluster.run("n1", "check", "-o", "json").stdout)
            return next(row for row in rows if row["check"] == "members")["result"] == "bad"
        report.check("check: a node that is gone is missed", poll(60, missed, 1))
        return metrics


def dashboard(report: Report, metrics: dict[str, tuple[str, set[str], str]]) -> None:
    board = json.loads((ROOT / "ops/grafana/posthouse.json").read_text())
    queries = [f"{target['expr']} {target['legendFormat']}"
               for panel in board["panels"] for target in panel.get("targets", [])]
    queries += [variable["query"] for variable in board["templating"]["list"] if variable["type"] == "query"]
    known = metrics | {"up": ("gauge", set(), "made by Prometheus")}

    def fits(query: str) -> bool:
        names = set(re.findall(r"\w+(?=\{)|\b(?:posthouse|process)_\w+", query))
        labels = set(re.findall(r'\w+(?==~?")|(?<=by \()\w+|(?<=\{\{)\w+', query)) - {"job", "instance"}
        return bool(names) and all(
            name in known and labels <= known[name][1] and (known[name][0] == "counter") == (f"rate({name}" in query)
            for name in names)

    wrong = [query for query in queries if not fits(query)]
    report.check("the dashboard asks for metrics and labels that exist, and for rates of counters only",
                 len(queries) > 20 and not wrong, wrong)
    planted = ["posthouse_redy", 'posthouse_ready{peer="n1"}', "rate(posthouse_ready[1m])"]
    report.check("wrong queries are noticed", not any(map(fits, planted)))


def command_reference(report: Report, programs: str) -> None:
    script = "ops/dev/gen_command_docs.py"
    made = subprocess.run([sys.executable, ROOT / script, programs, "--print"], capture_output=True, text=True)
    fresh = made.stdout == (ROOT / "docs/reference/commands.md").read_text()
    report.check(f"docs/reference/commands.md is what the help says ({script})", fresh, made.stderr)


def main() -> int:
    sys.argv, write = [word for word in sys.argv if word != "--write"], "--write" in sys.argv
    a = arguments(__doc__)
    report = Report("operators' files")
    command_reference(report, a.bin)
    configurations(report, a.bin)
    metrics = one_node(report, a.bin) | a_cluster(report, a)
    made = page(metrics)
    if write:
        PAGE.write_text(made)
    report.check("docs/reference/metrics.md is what nodes say", PAGE.exists() and PAGE.read_text() == made,
                 "Tests/System/operations/ops_files.py --write" if not PAGE.exists() or PAGE.read_text() != made else "")
    metrics |= {f"{name}_bucket": ("counter", labels | {"le"}, text)
                for name, (kind, labels, text) in metrics.items() if kind == "histogram"}
    rules = (ROOT / "ops/prometheus/rules.yml").read_text()
    asked = set(re.findall(r"\bposthouse_[a-z_]+", "\n".join(re.findall(r"^ *expr: (.*)$", rules, re.M))))
    report.check("every metric of the alerts exists", asked and asked <= set(metrics), asked - set(metrics))
    labels = re.findall(r"(posthouse_[a-z_]+)\{(\w+)", rules)
    report.check("with its labels", all(label in metrics[name][1] for name, label in labels if name in metrics), labels)
    dashboard(report, metrics)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
