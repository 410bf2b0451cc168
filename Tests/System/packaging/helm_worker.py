#!/usr/bin/env python3
"""The worker of examples/kubernetes runs beside the chart, as in docs/operating/kubernetes.md. Needs root."""

# /// rows
# [helm-worker]
# shows = "the manual's worker Deployment: credential, probes, drain"
# tier = "proof"
# needs = ["root", "network"]
# pages = true
# cores = 1.5
# seconds = 900
# ///

import concurrent.futures
import shutil
import subprocess
import sys

from harness import release
from harness.containers import Image
from harness.node import ROOT
from harness.pod import Pod, get
from harness.release import FIRST, Release, blocks

EXAMPLE = ROOT / "examples/kubernetes"
# The test adds this to the example's handler.
REQUESTS = """
    print("handling", call.input, flush=True)
    while call.input == "slow" and agent.health.skills["translate"].state != "draining":
        await asyncio.sleep(0.1)
    if call.input == "block":
        threading.Event().wait()
    return """


def posthouse(r: Release, words: str) -> str:
    """Runs a command in the node's network, where localhost is what `kubectl port-forward` makes it."""
    command = r.pods[FIRST].net.inside(str(r.programs / "posthouse"), *words.split())
    environment = {"HOME": str(r.kubelet.home), "POSTHOUSE_CREDENTIAL_FILE": "translator.cred"}
    return subprocess.check_output(command, cwd=r.kubelet.home, env=environment, text=True, timeout=120)


def deploy(r: Release) -> None:
    (r.kubelet.home / "ca.pem").write_text(r.pods[FIRST].execute("cat", "/etc/posthouse/cluster/ca.pem").stdout)
    (r.kubelet.home / "acme.key").write_text(r.posthouse("tenant", "create", "acme")["api_key"])
    (commands,) = (block for block in blocks("kubernetes.md", "bash") if "translator.cred" in block)
    for line in commands.replace("\\\n", "").splitlines():
        if line.startswith("posthouse "):
            posthouse(r, line.removeprefix("posthouse "))
    r.kubectl("create", "secret", "generic", "translator", f"--from-file=credential={r.kubelet.home}/translator.cred")
    image = Image(r.kubelet.home, r.programs / "libposthouse_agent.so")
    image.environment = {"PYTHONPATH": "/programs", "POSTHOUSE_AGENT_LIBRARY": "/programs/libposthouse_agent.so"}
    shutil.copytree(ROOT / "python/posthouse", image.folder / "posthouse")
    program = (EXAMPLE / "translator.py").read_text()
    (image.folder / "translator.py").write_text(program.replace("\n    return ", REQUESTS))
    r.kubelet.images["translator"] = image
    deployment = (EXAMPLE / "translator.yaml").read_text()
    r.kubectl("apply", "--validate=strict", "--warnings-as-errors", "-f", "-", stdin=deployment)


def worker(r: Release) -> None:
    def workers() -> list[Pod]:
        return [pod for pod in r.pods.values() if pod.name != FIRST]

    def probes(path: str) -> list[int]:
        return [get(pod.address, 8081, path)[0] for pod in workers() if pod.container]

    def handler_of(request: str) -> Pod:
        r.require(f"a worker handles {request!r}", lambda: any(f"handling {request}" in pod.log() for pod in workers()))
        return next(pod for pod in workers() if f"handling {request}" in pod.log())

    r.helm("install", "replicas=1")
    r.require("the relay serves", lambda: r.is_ready(1))
    deploy(r)
    r.require("both workers become ready", lambda: [pod.is_ready for pod in workers()] == [True, True])
    with concurrent.futures.ThreadPoolExecutor() as pool:
        answer = pool.submit(posthouse, r, "skill call translate slow")
        r.kubectl("delete", "pod", handler_of("slow").name)
        r.report.check("a pod that is deleted finishes its call", "SLOW" in answer.result())
    r.require("it is replaced", lambda: probes("/readyz") == [200, 200])
    r.stop(FIRST)
    r.require("without the relay, the workers are not ready", lambda: probes("/readyz") == [503, 503])
    r.report.check("they stay alive", probes("/livez") == [200, 200])
    r.start(FIRST)
    r.require("they return with the relay", lambda: probes("/readyz") == [200, 200])
    posthouse(r, "skill submit translate block")
    blocked = handler_of("block")
    r.require("a blocked event loop fails the liveness probe", lambda: get(blocked.address, 8081, "/livez")[0] == 503)


if __name__ == "__main__":
    sys.exit(release.main("helm-worker", __doc__, {"worker": worker}))
