#!/usr/bin/env python3
"""promtool accepts the alerts, the chart's copy and the dashboard's queries. The alerts pass alert_rules.yml."""

# /// rows
# [alert-rules]
# shows = "promtool on the alerts, the chart's copy and the dashboard"
# needs = ["network"]
# reads = ["Tests/System/operations/alert_rules.yml"]
# seconds = 300
# ///

import json
import pathlib
import shutil
import subprocess
import sys
import tempfile

import yaml
from harness import kubernetes
from harness.node import ROOT, Report, arguments
from harness.prometheus import promtool


def chart_rules() -> str:
    line = [kubernetes.PROGRAMS / "helm", "template", "posthouse", ROOT / "ops/helm/posthouse", "--namespace", "ns"]
    line += ["--set", "serviceMonitor.enabled=true,alerts.enabled=true,image.repository=posthouse"]
    objects = yaml.safe_load_all(subprocess.check_output(line, text=True, timeout=120))
    return json.dumps(next(one["spec"] for one in objects if one and one["kind"] == "PrometheusRule"))


def dashboard_rules() -> str:
    panels = json.loads((ROOT / "ops/grafana/posthouse.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
    rules = [{"record": f"query{at}", "expr": one.replace("$__rate_interval", "5m")} for at, one in enumerate(queries)]
    return json.dumps({"groups": [{"name": "dashboard", "rules": rules}]})


def examine(report: Report, what: str, rules: str, *, has_alerts: bool = True) -> None:
    with tempfile.TemporaryDirectory() as home:
        pathlib.Path(home, "rules.yml").write_text(rules)
        complaints = promtool("check", "rules", f"{home}/rules.yml")
        report.check(f"promtool accepts {what}", not complaints, complaints)
        if has_alerts:
            complaints = promtool("test", "rules", shutil.copy(ROOT / "Tests/System/operations/alert_rules.yml", home))
            report.check(f"{what} fire, stay quiet and clear as they should", not complaints, complaints)


def main() -> int:
    arguments(__doc__)
    report = Report("alert-rules")
    if not shutil.which("promtool"):
        return report.absent("promtool is not on PATH")
    examine(report, "the alerts", (ROOT / "ops/prometheus/rules.yml").read_text())
    examine(report, "the dashboard's queries", dashboard_rules(), has_alerts=False)
    if kubernetes.install():
        examine(report, "the chart's alerts", chart_rules())
    else:
        report.skip_part("the chart's alerts (ops/dev/kubernetes cannot install Helm)")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
