#!/usr/bin/env python3
"""The packaged chart works alone, as a subchart, in Argo CD's order, and on a release of 0.3.0. Needs root."""

# /// rows
# [helm-package]
# shows = "the packaged chart: as a subchart, and in Argo CD's order"
# tier = "proof"
# needs = ["root", "network", "module"]
# pages = true
# cores = 1.5
# seconds = 3000
# ///

import json
import math
import pathlib
import shutil
import subprocess
import sys
import tempfile

import yaml
from harness import release
from harness.argo import HookError, Sync
from harness.artifacts import artifact
from harness.history import source_of
from harness.pod import Object
from harness.release import FIRST, NAMESPACE, Release

EVERY_FILE = "backup.enabled=true,backup.size=1Gi,serviceMonitor.enabled=true,alerts.enabled=true"
QUICK = "shutdown.delaySeconds=0,advertise=ip"


def package(r: Release) -> str:
    return str(artifact(r.programs, "chart"))


def parent(r: Release, *aliases: str) -> str:
    """A chart that has the package under each alias, with a condition and a tag."""
    folder = pathlib.Path(tempfile.mkdtemp(dir=r.api.home))
    dependencies = [
        {"name": "posthouse", "version": "*", "alias": alias, "condition": f"{alias}.enabled", "tags": ["agents"]}
        for alias in aliases
    ]
    chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}
    values = {alias: {"image": {"repository": "images.test/posthouse"}} for alias in aliases}
    (folder / "Chart.yaml").write_text(json.dumps(chart))
    (folder / "values.yaml").write_text(json.dumps(values))
    (folder / "charts").mkdir()
    shutil.copy(package(r), folder / "charts")
    return str(folder)


def under(alias: str, values: str) -> str:
    return ",".join(f"{alias}.{value}" for value in values.split(","))


def objects(rendered: subprocess.CompletedProcess[str]) -> list[Object]:
    return [one for one in yaml.safe_load_all(rendered.stdout) if one]


def rendering(r: Release) -> None:
    check = r.report.check
    source = objects(r.helm("template", EVERY_FILE))
    check("the package renders as its source does", objects(r.helm("template", EVERY_FILE, chart=package(r))) == source)
    lint = r.api.run("helm", "lint", "--strict", package(r), "--set=image.repository=x", check=False)
    check("helm lint accepts it", lint.returncode == 0, lint.stdout if lint.returncode else "")
    for alias in ("posthouse", "myRelay"):
        chart = parent(r, alias)
        values = under(alias, f"enabled=true,{EVERY_FILE}")
        found = objects(r.helm("template", values, "global.imageRegistry=a.test,global.replicas=2", chart=chart))
        check(f"so does the subchart {alias}, beside global values", found == source)
        check("its condition turns it off", not objects(r.helm("template", f"{alias}.enabled=false", chart=chart)))
        check("its tag turns it off", not objects(r.helm("template", "tags.agents=false", chart=chart)))
        check(
            "a mistyped value is refused",
            "'enable'" in r.helm("template", f"{alias}.enable=1", chart=chart, check=False).stderr,
        )


def two_aliases(r: Release) -> None:
    check = r.report.check
    chart = parent(r, "blue", "green")
    for values, words in {
        "green.enabled=true": "each other's pods",
        "green.fullnameOverride=green": "each other's pods",
        "green.nameOverride=green,green.fullnameOverride=posthouse": "both named posthouse",
    }.items():
        check(
            f"two aliases with {values} are refused",
            words in r.helm("template", values, chart=chart, check=False).stderr,
        )
    check("one that is turned off does not count", objects(r.helm("template", "green.enabled=false", chart=chart)))
    found = objects(
        r.helm("template", under("blue", EVERY_FILE), under("green", f"nameOverride=green,{EVERY_FILE}"), chart=chart)
    )
    check(
        "with nameOverride, all names differ",
        len({(one["kind"], one["metadata"]["name"]) for one in found}) == len(found),
    )
    pods = [one["spec"]["template"]["metadata"]["labels"] for one in found if one["kind"] == "StatefulSet"]
    selectors = [one["spec"]["selector"] for one in found if "selector" in one.get("spec", {})]
    matches = {sum(one.get("matchLabels", one).items() <= pod.items() for pod in pods) for one in selectors}
    check("each selector finds one of the two clusters", len(pods) == 2 and matches == {1})


def enabled_later(r: Release) -> None:
    chart = parent(r, "relay")
    r.helm("install", under("relay", f"enabled=false,replicas=1,{QUICK}"), chart=chart)
    r.start(FIRST, after=math.inf)
    done = r.helm("upgrade", "relay.enabled=true", chart=chart, check=False)
    r.report.check("an upgrade turns the subchart on, however late its pod starts", done.returncode == 0, done.stderr)
    r.start(FIRST)
    r.require("the pod serves", lambda: r.is_settled(1))
    r.uninstall()


def syncs(r: Release) -> None:
    def begin(replicas: int) -> Sync:
        sync = Sync(r, package(r), QUICK, f"replicas={replicas}")
        sync.begin()
        return sync

    def refusal(replicas: int) -> str:
        try:
            begin(replicas)
        except HookError as error:
            r.kubectl("delete", "job", "posthouse-drain")
            return str(error)
        return ""

    r.start(FIRST, after=math.inf)
    begin(3)
    r.require("the first sync creates the pods", lambda: len(r.pods) == 3)
    ca = r.stored("secret/posthouse-ca")["data"]
    r.report.check("no sync removes pods that it cannot drain", "not running" in refusal(1) and len(r.pods) == 3)
    repair = begin(3)
    r.start(FIRST)
    repair.finish()
    r.require("a sync of the same size passes a first pod that is down", lambda: r.is_settled(3))
    first = r.pods[FIRST]
    r.posthouse("tenant", "create", "synced")
    begin(1).finish()
    r.require("a sync drains and forgets two nodes", lambda: r.is_settled(1))
    r.kubectl("delete", "statefulset", "posthouse", "--cascade=orphan")
    begin(3).finish()
    r.require("another readmits them, also through a pod without its StatefulSet", lambda: r.is_settled(3), 480)
    r.report.check(
        "the first pod and the CA have stayed", r.pods[FIRST] is first and r.stored("secret/posthouse-ca")["data"] == ca
    )
    r.report.check("so has the tenant", r.posthouse("tenant", "show", "synced"))
    r.kubectl("delete", "--ignore-not-found", "-f", "-", stdin=yaml.safe_dump_all(repair.objects))
    r.require("deleting the objects stops the pods", lambda: not r.pods)
    r.wipe(FIRST, "posthouse-1", "posthouse-2")


def from_release(r: Release) -> None:
    def has_tenant() -> bool:
        return r.is_ready(1) and bool(r.posthouse("tenant", "show", "early"))

    r.helm("install", QUICK, "replicas=1", chart=str(source_of("0.3.0") / "ops/helm/posthouse"))
    r.require("the released chart serves", lambda: r.is_settled(1))
    r.posthouse("tenant", "create", "early")
    r.helm("upgrade", chart=package(r))
    r.require("it upgrades to the package with its values and data", has_tenant)
    r.api.run("helm", "rollback", "posthouse", "-n", NAMESPACE)
    r.require("it rolls back", has_tenant)
    r.uninstall()


if __name__ == "__main__":
    parts = {
        "rendering": rendering,
        "aliases": two_aliases,
        "later": enabled_later,
        "syncs": syncs,
        "released": from_release,
    }
    sys.exit(release.main("helm-package", __doc__, parts))
