"""Runs one pod as a kubelet would: its volumes, variables, commands, probes and its way to stop."""

import base64
import contextlib
import http.client
import pathlib
import re
import signal
import subprocess
import tempfile
import threading
import time
from typing import TYPE_CHECKING, Any

from harness.containers import GATEWAY, Container, Spec
from harness.network import Net

if TYPE_CHECKING:
    from harness.kubelet import Kubelet

Object = dict[str, Any]


class MissingSourceError(Exception):
    """A Secret or ConfigMap that the pod requires does not exist yet."""


def get(address: str, port: int, path: str, seconds: float = 5) -> tuple[int, str]:
    """(status, body) of a GET without a credential; status 0: no answer."""
    with contextlib.closing(http.client.HTTPConnection(address, port, timeout=seconds)) as connection:
        try:
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return 0, str(error)


class Pod(threading.Thread):
    """A container that exits or fails its liveness probe is not restarted: the kubelet notes that as a fault."""

    def __init__(self, kubelet: "Kubelet", stored: Object) -> None:
        super().__init__(daemon=True, name=stored["metadata"]["name"])
        self.kubelet, self.metadata, self.spec = kubelet, stored["metadata"], stored["spec"]
        self.path = f"{kubelet.base}/pods/{self.name}"
        self.security = self.spec["securityContext"]
        self.home = pathlib.Path(tempfile.mkdtemp(prefix=self.name + "-", dir=kubelet.home))
        self.log_path = self.home / "log"
        self.log_path.touch()
        self.is_job = self.spec["restartPolicy"] == "Never"
        self.is_deleted, self.is_killed, self.is_ready = threading.Event(), False, False
        self.net: Net | None = None
        self.address = GATEWAY
        self.container: Container | None = None
        self._volumes: dict[str, pathlib.Path] = {}
        self._projected: dict[str, dict[str, bytes]] = {}

    def log(self) -> str:
        return self.log_path.read_text(errors="replace")

    def execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        if not self.container or self.container.process.poll() is not None:
            return subprocess.CompletedProcess(command, 1, "", "the container is not running")
        return self.container.run(*command)

    def kill(self) -> None:
        """Ends the pod as the loss of its machine does."""
        self.is_killed = True
        self.is_deleted.set()
        if self.container:
            self.container.signal(signal.SIGKILL)

    def run(self) -> None:
        try:
            self._await_start()
            if not self.is_deleted.is_set():
                self._run_job() if self.is_job else self._run_server()
        except Exception as error:
            self.kubelet.faults.append(f"{self.name}: {error!r}")
            raise
        finally:
            self.is_ready = False
            if self.net:
                self.net.end()
        self.is_deleted.wait()
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}}
        self.kubelet.api.request("DELETE", self.path, options)

    def _await_start(self) -> None:
        while not self.is_deleted.wait(0.1):
            if time.monotonic() >= self.kubelet.not_before.get(self.name, 0):
                with contextlib.suppress(MissingSourceError):
                    self._volumes = {volume["name"]: self._mount(volume) for volume in self.spec["volumes"]}
                    return

    def _run_job(self) -> None:
        """A job runs in the test's network, where the API server is."""
        self._report("Running")
        steps = [*self.spec.get("initContainers", []), *self.spec["containers"]]
        self._report("Succeeded" if all(self._start(step).process.wait() == 0 for step in steps) else "Failed")

    def _run_server(self) -> None:
        (spec,) = self.spec["containers"]
        self.net, self.address = self.kubelet.bridge.attach()
        for step in self.spec.get("initContainers", []):
            if self._start(step).process.wait() != 0:
                if not self.is_killed:
                    self.kubelet.faults.append(f"{self.name}: {step['name']} has failed: {self.log()[-600:]}")
                return
        container = self._start(spec)
        self._report("Running")
        self._watch(spec, container)
        if not self.is_killed:
            deadline = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
            if "lifecycle" in spec:
                self.execute(*spec["lifecycle"]["preStop"]["exec"]["command"])
            container.signal(signal.SIGTERM)
            if status := container.process.wait(deadline - time.monotonic()):
                self.kubelet.faults.append(f"{self.name} exited with {status}: {self.log()[-300:]}")
        container.signal(signal.SIGKILL)
        container.process.wait()
        self.is_ready = False
        self._report("Running")

    def _watch(self, spec: Object, container: Container) -> None:
        """Probes the container and updates its volumes, until it exits or the pod is deleted."""
        ports = {port["name"]: port["containerPort"] for port in spec["ports"]}
        due, failures = {"startupProbe": 0.0}, dict.fromkeys(spec, 0)
        while not self.is_deleted.wait(0.2) and container.process.poll() is None:
            for kind in [kind for kind, at in due.items() if at <= time.monotonic()]:
                probe, target = spec[kind], spec[kind]["httpGet"]
                due[kind] = time.monotonic() + probe["periodSeconds"]
                passes = get(self.address, ports[target["port"]], target["path"], probe["timeoutSeconds"])[0] == 200
                failures[kind] = 0 if passes else failures[kind] + 1
                has_failed = failures[kind] >= probe["failureThreshold"]
                if kind == "readinessProbe":
                    if (passes or has_failed) and passes != self.is_ready:
                        self.is_ready = passes
                        self._report("Running")
                elif has_failed:
                    raise RuntimeError(f"its {kind} fails")
                elif kind == "startupProbe" and passes:
                    due = {"readinessProbe": 0.0, "livenessProbe": 0.0}
                elif kind == "livenessProbe":
                    for volume in (one for one in self.spec["volumes"] if one["name"] in self._projected):
                        with contextlib.suppress(MissingSourceError):
                            self._project(volume)

    def _report(self, phase: str) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        ready = {"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}
        status = {"phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": [ready]}
        change = {"metadata": {"uid": self.metadata["uid"]}, "status": status}
        self.kubelet.api.request("PATCH", self.path + "/status", change)

    # --- the container

    def _start(self, spec: Object) -> Container:
        environment = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.kubelet.api.port)}

        def expand(text: str) -> str:
            return re.sub(r"\$\$|\$\((\w+)\)", lambda m: environment.get(m[1], m[0]) if m[1] else "$", text)

        for one in spec.get("env", []):
            environment[one["name"]] = self._value(one["valueFrom"]) if "valueFrom" in one else expand(one["value"])
        assert spec["securityContext"]["readOnlyRootFilesystem"]
        mounts = [(self._volumes[m["name"]], m["mountPath"], m.get("readOnly", False)) for m in spec["volumeMounts"]]
        image = self.kubelet.images[spec["image"].rpartition("/")[2].partition(":")[0]]
        started = Spec(
            image=image,
            command=[expand(word) for word in spec.get("command", image.entrypoint) + spec.get("args", [])],
            environment=image.environment | environment,
            hostname=self.name,
            user=self.security["runAsUser"],
            groups=[self.security["runAsGroup"], self.security["fsGroup"]],
            mounts=mounts,
            files=self._files(spec["resources"]["limits"]),
            net=self.net,
        )
        self.container = Container(started, self.home, self.log_path)
        return self.container

    def _files(self, limits: dict[str, str]) -> dict[str, str]:
        """The control group's files state the limits; nothing enforces them."""
        domain = f"{self.metadata['namespace']}.svc.cluster.local"
        search = f"{domain} svc.cluster.local cluster.local"
        full_name = f"{self.name}.{self.spec.get('subdomain')}.{domain}"
        memory = int(limits["memory"][:-2]) << {"Mi": 20, "Gi": 30}[limits["memory"][-2:]]
        return {
            "/etc/hosts": f"127.0.0.1 localhost\n{self.address} {full_name} {self.name}\n",
            "/etc/nsswitch.conf": "hosts: files dns\n",
            "/etc/resolv.conf": f"nameserver {GATEWAY}\nsearch {search}\noptions ndots:5\n",
            "/sys/fs/cgroup/memory.max": f"{memory}\n",
            "/sys/fs/cgroup/cpu.max": f"{int(limits.get('cpu', 0)) * 100_000 or 'max'} 100000\n",
        }

    def _value(self, source: Object) -> str:
        if wanted := source.get("configMapKeyRef"):
            return self._content("configMap", wanted)[wanted["key"]].decode()
        field = source["fieldRef"]["fieldPath"]
        if label := re.fullmatch(r"metadata\.labels\['(.+)'\]", field):
            return self.metadata["labels"].get(label[1], "")
        return self.address if field == "status.podIP" else self.metadata[field.removeprefix("metadata.")]

    # --- volumes

    def _mount(self, volume: Object) -> pathlib.Path:
        claim = volume.get("persistentVolumeClaim")
        folder = self.kubelet.volume(claim["claimName"]) if claim else self.home / volume["name"]
        folder.mkdir(exist_ok=True)
        if claim or "emptyDir" in volume:
            self._give_to_group(folder, "g+rwX")
        else:
            self._project(volume)
        return folder

    def _give_to_group(self, folder: pathlib.Path, rights: str) -> None:
        script = f"chgrp -R {self.security['fsGroup']} . && chmod -R {rights} . && find -type d -exec chmod g+s {{}} +"
        subprocess.run(["sh", "-c", script], cwd=folder, check=True)

    def _project(self, volume: Object) -> None:
        """Writes a new folder and swaps the link ..data to it; each file is a link through that."""
        (kind,) = set(volume) - {"name"}
        files: dict[str, bytes] = {}
        for source in volume[kind].get("sources", [{kind: volume[kind]}]):
            files |= self._content(*next(iter(source.items())))
        if files == self._projected.get(volume["name"]):
            return
        folder = self.home / volume["name"]
        version = pathlib.Path(tempfile.mkdtemp(prefix="..", dir=folder))
        for name, content in files.items():
            (version / name).write_bytes(content)
            (version / name).chmod(volume[kind]["defaultMode"])
        self._give_to_group(version, "g+rX")
        (folder / "..next").symlink_to(version.name)
        (folder / "..next").rename(folder / "..data")
        for name in (name for name in files if not (folder / name).is_symlink()):
            (folder / name).symlink_to(f"..data/{name}")
        self._projected[volume["name"]] = files

    def _content(self, kind: str, source: Object) -> dict[str, bytes]:
        api, base = self.kubelet.api, self.kubelet.base
        if kind == "downwardAPI":
            return {item["path"]: self._value(item).encode() for item in source["items"]}
        if kind == "serviceAccountToken":
            issued = api.create(f"{base}/serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})
            return {source["path"]: issued["status"]["token"].encode()}
        status, stored = api.request("GET", f"{base}/{kind.lower()}s/{source.get('secretName') or source['name']}")
        if status == 404 and source.get("optional"):
            return {}
        if status != 200:
            raise MissingSourceError(source)
        data = {key: base64.b64decode(v) if kind == "secret" else v.encode() for key, v in stored["data"].items()}
        return {item["path"]: data[item["key"]] for item in source["items"]} if "items" in source else data
