#!/usr/bin/env python3
"""Three pods of the packaged chart answer a skill call under podman, and survive the loss of one. Needs root."""

# /// rows
# [helm-podman]
# shows = "three pods of the chart under podman survive the loss of one"
# tier = "proof"
# needs = ["root", "network", "module"]
# pages = true
# cores = 1.5
# seconds = 3000
# ///

import base64
import copy
import json
import pathlib
import re
import subprocess
import sys

import yaml
from harness import kubernetes, podman
from harness.artifacts import artifact
from harness.node import Report, arguments, poll
from harness.pod import Object

NAMES = ["posthouse-0", "posthouse-1", "posthouse-2"]
SERVICE = "posthouse.relay.svc"
HEADLESS = "posthouse-nodes.relay.svc.cluster.local"


class Chart:
    """Plays the chart's pod templates. podman has no StatefulSets, Services, projected volumes, fsGroup or $(VARIABLE),
    so this class supplies the pods' names, addresses, volumes and variables."""

    def __init__(self, engine: podman.Podman, package: pathlib.Path, image: str) -> None:
        self.engine = engine
        self.image = image
        self.package = package
        self.specs = self.render("backup.enabled=true,backup.size=1Gi")
        self.config = self.specs["ConfigMap/posthouse"]
        self.files: dict[str, dict[str, str]] = {"config": self.config}  # by the volume's name
        self.addresses: dict[str, str] = {}
        self._unused = (f"10.89.0.{number}" for number in range(100, 200))
        engine.podman("network", "create", "--subnet=10.89.0.0/24", "pods")

    def render(self, values: str) -> dict[str, Object]:
        """The spec or data of each object, by KIND/NAME."""
        options = ["--namespace=relay", f"--set=image.repository={self.image.rpartition(':')[0]},{values}"]
        rendered = subprocess.check_output(
            [kubernetes.PROGRAMS / "helm", "template", "posthouse", self.package, *options]
        )
        objects = filter(None, yaml.safe_load_all(rendered))
        return {f"{one['kind']}/{one['metadata']['name']}": one.get("spec") or one.get("data") for one in objects}

    def template(self, owner: str) -> Object:
        return copy.deepcopy(self.specs[owner]["template"]["spec"])

    def volume(self, pod: str, name: str) -> pathlib.Path:
        return self.engine.folder / pod / name

    def start_node(self, name: str) -> None:
        self._play(name, self.template("StatefulSet/posthouse"), SERVICE, HEADLESS, f"{name}.{HEADLESS}")

    def run_first_step(self, job: str) -> None:
        """Runs a job's init container. Its other container needs an API server."""
        spec = self.template(f"Job/{job}")
        spec["containers"] = spec.pop("initContainers")
        self._play(job, spec)
        container = f"{job}-{spec['containers'][0]['name']}"
        if self.engine.podman("wait", container) != "0":
            raise RuntimeError(f"{job} has failed: {self.log(container)}")

    def log(self, container: str) -> str:
        done = self.engine.run("podman", "logs", "--tail=25", container, check=False)
        return done.stdout + done.stderr

    def execute(self, name: str, *command: str) -> subprocess.CompletedProcess[str]:
        return self.engine.run("podman", "exec", f"{name}-posthouse", *command, check=False)

    def posthouse(self, name: str, *words: str) -> list[Object]:
        return json.loads(self.execute(name, "posthouse", *words, "-o", "json").stdout or "[]")

    def passes_probes(self, name: str) -> bool:
        (node,) = self.template("StatefulSet/posthouse")["containers"]
        ports = {port["name"]: port["containerPort"] for port in node["ports"]}
        probes = [node[f"{kind}Probe"]["httpGet"] for kind in ("startup", "readiness", "liveness")]
        urls = [f"http://{self.addresses[name]}:{ports[probe['port']]}{probe['path']}" for probe in probes]
        command = self.engine.in_network(*"curl --fail --fail-early --noproxy * --max-time 5".split(), *urls)
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    def is_settled(self) -> bool:
        if not all(map(self.passes_probes, NAMES)):
            return False
        good = {line["check"] for line in self.posthouse(NAMES[0], "check") if line["result"] == "ok"}
        owners = [node["name"] for node in self.posthouse(NAMES[0], "node", "ls") if node["slots"]]
        return good >= {"members", "metadata", "slots", "copies"} and sorted(owners) == NAMES

    def _play(self, name: str, spec: Object, *aliases: str) -> None:
        self.addresses[name] = next(self._unused)
        containers = spec.get("initContainers", []) + spec["containers"]
        for container in containers:
            # Limits need control groups. podman would probe with a curl in the image, unlike a kubelet.
            for key in ("resources", "startupProbe", "livenessProbe"):
                container.pop(key, None)
            self._resolve_variables(name, container)
        volumes = {mount["name"] for container in containers for mount in container["volumeMounts"]}
        spec["volumes"] = [self._make_volume(name, volume, spec["securityContext"]["fsGroup"]) for volume in volumes]
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
        network = ",".join([f"pods:ip={self.addresses[name]}", *(f"alias={alias}" for alias in aliases)])
        self.engine.run("podman", "kube", "play", "--build=false", f"--network={network}", "-", stdin=json.dumps(pod))

    def _resolve_variables(self, name: str, container: Object) -> None:
        fields = {"metadata.name": name, "status.podIP": self.addresses[name]}
        known: dict[str, str] = {}

        def expand(text: str) -> str:
            return re.sub(r"\$\((\w+)\)", lambda found: known[found[1]], text)

        for variable in container.get("env", []):
            source = variable.pop("valueFrom", {})
            if "fieldRef" in source:
                variable["value"] = fields.get(source["fieldRef"]["fieldPath"], "")
            elif source:
                variable["value"] = self.config[source["configMapKeyRef"]["key"]]
            known[variable["name"]] = variable["value"] = expand(variable["value"])
        container["args"] = [expand(word) for word in container.get("args", [])]

    def _make_volume(self, pod: str, name: str, group: int) -> Object:
        folder = self.volume(pod, name)
        folder.mkdir(parents=True, exist_ok=True)
        subprocess.run(["chmod", "-R", "g+rwX", folder], check=True)
        for file, text in self.files.get(name, {}).items():
            (folder / file).write_text(text)
            (folder / file).chmod(0o440)
        subprocess.run(["chgrp", "-R", str(group), folder], check=True)
        return {"name": name, "hostPath": {"path": str(folder)}}


def run_hooks(report: Report, chart: Chart) -> None:
    chart.run_first_step("posthouse-issue")
    _, nodes = yaml.safe_load_all((chart.volume("posthouse-issue", "out") / "secrets.yaml").read_text())
    chart.files["cluster"] = {name: base64.b64decode(data).decode() for name, data in nodes["data"].items()}
    chart.run_first_step("posthouse-drain")
    command = chart.template("Job/posthouse-drain")["containers"][0]["command"]
    shell = command[: command.index("-c") + 1]
    listed = chart.engine.run("chroot", chart.volume("posthouse-drain", "shell").parent, *shell, "echo /*").stdout
    report.check("the drain job's shell runs in an otherwise empty root", listed == "/shell\n", listed)


def start_worker(chart: Chart) -> None:
    """Starts the container `agents`, which knows only the client service's name and a credential."""
    script = f"""cd /run/posthouse && posthouse tenant create acme >&2 && posthouse root create acme >&2 &&
        posthouse credential create 'shop-*' --root acme.root --serve shout \
            --url https://{SERVICE}:8443 --ca /etc/posthouse/cluster/ca.pem"""
    credential = chart.engine.podman("exec", f"{NAMES[0]}-posthouse", "sh", "-c", script)
    chart.engine.podman(
        *"run --detach --name=agents --network=pods --entrypoint=posthouse".split(),
        f"--env=POSTHOUSE_CREDENTIAL={credential}",
        chart.image,
        *"skill serve shout --identity shop-worker -- sh -c".split(),
        "tr a-z A-Z; date +%s%N",
    )


def call(chart: Chart, text: str) -> str:
    """The text in capitals, and the time at which the worker ran. The text is also the call's idempotency key."""
    command = f"podman exec agents posthouse skill call shout {text} --key {text} --identity shop-caller --timeout 3m"
    done = chart.engine.run(*command.split(), check=False)
    return done.stdout or done.stderr


def serve_and_fail(report: Report, chart: Chart) -> None:
    for name in NAMES:
        chart.start_node(name)
    if not report.check("three pods form a cluster, and pass their probes", poll(300, chart.is_settled, 2)):
        return
    report.check("the root is read-only", "Read-only" in chart.execute(NAMES[0], "touch", "/file").stderr)
    report.check("the image does not move the data directory", (chart.volume(NAMES[0], "data") / "data").is_dir())
    start_worker(chart)
    first = call(chart, "hello")
    report.check("a skill call is answered through the service, with TLS", first.startswith("HELLO"), first)
    # Each pod is lost once, so the owners of the queue and of the tenant are among them.
    for name in NAMES:
        chart.engine.podman("pod", "rm", "--force", "--time=0", name)
        answer = call(chart, name)
        report.check(f"a call is answered after {name} is killed", answer.startswith(name.upper()), answer)
        stored = call(chart, "hello")
        report.check("the first call's result is still stored", stored == first, stored)
        chart.start_node(name)
        if not report.check("the pod returns at another address", poll(300, chart.is_settled, 2)):
            return


def back_up(report: Report, chart: Chart) -> None:
    (job,) = chart.specs["CronJob/posthouse-backup-0"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    done = chart.execute(NAMES[0], *job["args"])
    backups = list(chart.volume(NAMES[0], "node-backups").glob("*/*Z"))
    report.check("the backup script runs in the image", done.returncode == 0 and len(backups) == 1, done.stderr)
    (node,) = chart.render("backup.enabled=false")["StatefulSet/posthouse"]["template"]["spec"]["containers"]
    variables = [f"--env={one['name']}={one.get('value', '')}" for one in node["env"]]
    done = chart.engine.run(
        "podman", "run", "--rm", "--entrypoint=", *variables, chart.image, *job["args"], check=False
    )
    report.check("it does not take the image's own volume for a claim", "no backup volume" in done.stderr, done.stderr)


def main() -> int:
    a = arguments(__doc__)
    report = Report("helm-podman")
    if why := podman.unavailable():
        return report.skip(why)
    if not kubernetes.install():
        return report.skip("ops/dev/kubernetes cannot install Helm")
    with podman.Podman() as engine:
        chart = Chart(engine, artifact(a.bin, "chart"), engine.load(artifact(a.bin, "image")))
        run_hooks(report, chart)
        serve_and_fail(report, chart)
        back_up(report, chart)
        if report.failures:
            for container in engine.podman("ps", "--all", "--format={{.Names}}").split():
                print(f"--- {container}:\n{chart.log(container)}")
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
