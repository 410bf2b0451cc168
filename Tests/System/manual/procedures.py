#!/usr/bin/env python3
"""The procedures of docs/operating, typed as written on three nodes with TLS under calls and jobs. Needs root.

Each ends with a restart of all nodes, a green `check`, no failed call and no lost job. harness/manual_blocks.py
describes the markers in the pages, and harness/scenarios.py has the situation of each procedure.

--layouts A,B  of own-ca, managed, embedded and released
--only A,B     scenarios such as disk-is-lost, or procedures such as own-ca/disk
--keep         saves the logs of a scenario that fails"""

# /// rows
# [defaults]
# pages = true
# cores = 1
# [procedures]
# shows = "the operating manual under calls"
# args = "--layouts own-ca,embedded"
# needs = ["root"]
# seconds = 3600
# [procedures-managed]
# shows = "the operating manual in a managed cluster"
# args = "--layouts managed"
# needs = ["root"]
# seconds = 2400
# [procedures-upgrade]
# shows = "the manual's upgrade from 0.3.0"
# args = "--layouts released"
# area = "upgrades"
# needs = ["root", "release 0.3.0"]
# seconds = 3600
# ///

import argparse
import os
import shutil
import sys
import tempfile
import time
import traceback

from harness.history import released
from harness.hosts import Site, StepError, enter_own_machine
from harness.node import Report, arguments
from harness.operated_cluster import OperatedCluster, require
from harness.scenarios import LAYOUTS, SCENARIOS, Scenario


def play(cluster: OperatedCluster, scenario: Scenario) -> str:
    """Returns the figures of a scenario that has passed."""
    began = time.monotonic()
    scenario.play(cluster)
    omitted = [str(b) for b in cluster.blocks if b.procedure in scenario.procedures and b not in cluster.typed]
    require(not omitted, f"the scenario types {omitted}")
    problems = cluster.problems(scenario.warnings)
    require(not problems, f"a green check after the procedure, not {problems}")
    cluster.restart_all()
    problems = cluster.problems(scenario.warnings)
    require(not problems, f"a green check after the restart of all nodes, not {problems}")
    audit = cluster.agents("audit")
    require(audit["jobs"] and not audit["lost"], f"no lost job, not {audit['lost'][:3]}")
    failures = audit["failures"]
    require(audit["calls"] and (scenario.is_disaster or not failures), f"no failed call, not {failures[:3]}")
    return (
        f"{time.monotonic() - began:.0f} s; {audit['calls']} calls, {len(failures)} failed, "
        f"the slowest {audit['slowest']:.1f} s; {audit['jobs']} jobs"
    )


def play_in_turn(site: Site, layout: str, scenarios: list[Scenario], a: argparse.Namespace, report: Report) -> None:
    """Plays scenarios on a new cluster, and removes them from the list, until one leaves the cluster unfit."""
    cluster = OperatedCluster(site, LAYOUTS[layout])
    scenario = None
    try:
        cluster.form()
        cluster.start_agents(os.path.realpath(a.bin))
        while scenarios and not (scenario and scenario.is_last):
            scenario = scenarios.pop(0)
            report.check(f"{layout}: {scenario.name}", True, play(cluster, scenario))
    except Exception as error:
        if not isinstance(error, StepError):
            traceback.print_exc()
        report.check(f"{layout}: {scenario.name if scenario else 'the cluster forms'}", False, error)
        if not scenario:
            scenarios.clear()
        if a.keep:
            folder = tempfile.mkdtemp(prefix="ph-procedure-")
            cluster.save_logs(folder)
            print(f"     kept: {folder}")
    finally:
        cluster.close()


def main() -> int:
    a = arguments(__doc__, layouts="own-ca,managed,embedded", only="")
    report = Report("procedures")
    layouts = a.layouts.split(",")
    only = set(filter(None, a.only.split(",")))
    offered = [one for one in SCENARIOS if one.layout in map(LAYOUTS.get, layouts)]
    unknown = (set(layouts) - set(LAYOUTS)) | (only - {name for one in offered for name in (one.name, *one.procedures)})
    if unknown:
        sys.exit(f"not found with --layouts {a.layouts}: {', '.join(sorted(unknown))}")
    programs = {"current": a.bin} | ({"released": str(released("0.3.0").programs)} if "released" in layouts else {})
    if reason := enter_own_machine():
        return report.skip(reason)
    chosen = [one for one in offered if not only or only & {one.name, *one.procedures}]
    site = Site(programs)
    try:
        for layout in layouts:
            scenarios = [one for one in chosen if one.layout == LAYOUTS[layout]]
            while scenarios:
                play_in_turn(site, layout, scenarios, a, report)
    finally:
        shutil.rmtree(site.folder)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
