"""A release of the Helm chart on a Kubelet's cluster, as its operator sees it."""

import contextlib
import json
import math
import pathlib
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

from harness import kubernetes
from harness.containers import Bridge
from harness.kubelet import FLAGS, Kubelet
from harness.network import enter_own_network
from harness.node import ROOT, Report, arguments, poll
from harness.pod import Pod, get

CHART = str(ROOT / "ops/helm/posthouse")
NAMESPACE = "relay"
SERVICE = f"posthouse.{NAMESPACE}.svc.cluster.local"
FIRST = "posthouse-0"


def blocks(page: str, language: str) -> list[str]:
    """The code blocks of a page in docs/operating."""
    return re.findall(rf"^```{language}\n(.*?)^```$", (ROOT / "docs/operating" / page).read_text(), re.M | re.S)


class Release:
    def __init__(self, report: Report, kubelet: Kubelet, programs: pathlib.Path) -> None:
        self.report, self.kubelet, self.api, self.programs = report, kubelet, kubelet.api, programs

    @property
    def pods(self) -> dict[str, Pod]:
        return self.kubelet.pods

    def helm(self, verb: str, *values: str, check: bool = True, chart: str = CHART) -> subprocess.CompletedProcess[str]:
        options = [f"--set={value}" for value in ("image.repository=images.test/posthouse", *values)]
        options += ["--reuse-values"] * (verb == "upgrade")
        return self.api.run("helm", verb, "posthouse", chart, "-n", NAMESPACE, "--timeout=9m", *options, check=check)

    def kubectl(self, *words: str, stdin: str = "") -> str:
        return self.api.run("kubectl", "-n", NAMESPACE, *words, stdin=stdin).stdout

    def stored(self, *what: str) -> Any:
        return json.loads(self.kubectl("get", *what, "-o", "json"))

    def posthouse(self, *words: str, pod: str = FIRST) -> Any:
        return json.loads(self.pods[pod].execute("posthouse", *words, "-o", "json").stdout or "[]")

    def nodes(self, pod: str = FIRST) -> dict[str, Any]:
        return {node["name"]: node for node in self.posthouse("node", "ls", pod=pod) if not node["forgotten"]}

    def require(self, what: str, condition: Callable[[], object], seconds: float = 240) -> None:
        """Waits for the condition; without it the test cannot go on."""
        began = time.monotonic()
        holds = poll(seconds, lambda: self.kubelet.faults or condition(), 0.5) and not self.kubelet.faults
        if not self.report.check(what, holds, self.kubelet.faults or f"{time.monotonic() - began:.0f} s"):
            raise TimeoutError(what)

    def is_ready(self, count: int) -> bool:
        """Whether the StatefulSet has rolled out so many pods."""
        stored = self.api.request("GET", f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/posthouse")[1]
        status = stored["status"]
        return (
            status.get("observedGeneration") == stored["metadata"]["generation"]
            and status.get("updatedReplicas") == status.get("readyReplicas") == status["replicas"] == count
            and [pod.is_ready and not pod.is_deleted.is_set() for pod in self.pods.values()] == [True] * count
        )

    def is_settled(self, count: int) -> bool:
        """Whether also every pod owns slots, and `posthouse check` finds nothing about the cluster."""
        if not self.is_ready(count):
            return False
        results = {line["check"]: line["result"] for line in self.posthouse("check")}
        is_well = all(results.get(name) == "ok" for name in ("members", "metadata", "slots"))
        owners = [node["slots"] > 0 for node in self.nodes().values()]
        return is_well and results.get("copies", "ok") == "ok" and owners == [True] * count

    def bootstraps(self) -> int:
        return sum(pod.log().count('"bootstrapping a cluster"') for pod in list(self.kubelet.history.values()))

    def stop(self, *names: str) -> None:
        """Kills these pods. Their successors wait for `start`."""
        self.kubelet.not_before |= dict.fromkeys(names, math.inf)
        self.kubelet.kill([self.pods[name] for name in names])
        poll(60, lambda: set(names) <= set(self.pods))

    def wipe(self, *names: str) -> None:
        for name in names:
            shutil.rmtree(self.kubelet.volume(f"data-{name}"))

    def start(self, *names: str, after: float = 0) -> None:
        self.kubelet.not_before |= dict.fromkeys(names, time.monotonic() + after)

    def uninstall(self, *names: str) -> None:
        self.api.run("helm", "uninstall", *(names or ["posthouse"]), "-n", NAMESPACE)
        self.require("helm uninstall stops the pods", lambda: not self.pods)
        for volume in self.kubelet.home.glob("data-*"):
            shutil.rmtree(volume)

    @contextlib.contextmanager
    def explained(self) -> Iterator[None]:
        """Prints the state of the latest pods after a failure."""
        try:
            yield
        except Exception:
            for pod in {pod.name: pod for pod in list(self.kubelet.history.values())[-8:]}.values():
                print(f"--- {pod.name}:", *pod.log().splitlines()[-25:], sep="\n")
                if pod in self.pods.values():
                    print(get(pod.address, 8081, "/startupz"), pod.execute("posthouse", "check").stdout)
            raise


def main(name: str, description: str, parts: dict[str, Callable[[Release], None]]) -> int:
    """Runs a test's parts, or those of --parts, on one cluster."""
    a, report = arguments(description, parts=",".join(parts)), Report(name)
    if not kubernetes.install():
        return report.skip("ops/dev/kubernetes cannot install the API server and Helm")
    if not shutil.which("tini"):
        return report.absent("tini, the image's init process")
    if why := enter_own_network():
        return report.skip(why)
    programs, bridge = pathlib.Path(a.bin).resolve(), Bridge(lambda _: [])
    with kubernetes.ApiServer(flags=FLAGS) as api, Kubelet(api, bridge, programs, NAMESPACE) as kubelet:
        release = Release(report, kubelet, programs)
        with release.explained():
            for part in a.parts.split(","):
                parts[part](release)
        report.check("no container has crashed or failed a probe", not kubelet.faults, kubelet.faults or "")
    return report.finish()
