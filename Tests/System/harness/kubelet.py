"""Completes an ApiServer to a cluster of one namespace. Kubernetes' own controllers run StatefulSets, jobs, endpoints
and disruption budgets; this file stands in for the scheduler, the kubelets, the storage and the cluster's DNS.

A pod's commands, variables, volumes and probes run in Linux namespaces: the built programs on a read-only root, as
the pod's user. Limits are stated but not enforced, and there is no seccomp. A pod's zone follows from its ordinal, a
volume is a folder with `fsGroup` applied, and the name server follows the EndpointSlices up to 5 s late. Ingresses
and network policies are only validated by the API server, and OpenSSL signs what cert-manager's Certificates ask
for."""

import base64
import collections
import hashlib
import http.server
import json
import pathlib
import ssl
import struct
import threading
import time
import urllib.parse

from harness.containers import ENTRYPOINT, GATEWAY, Bridge, Image
from harness.etcd import etcd_of
from harness.kubernetes import PROGRAMS, ApiServer
from harness.pod import Object, Pod

# With these the API server passes the WebSocket of `kubectl exec` through, and gives pods their machine's zone.
FLAGS = ["--feature-gates=TranslateStreamCloseWebsocketRequests=false,PodTopologyLabelsAdmission=true"]
CONTROLLERS = (
    "statefulset,deployment,replicaset,job,endpointslice,disruption,"
    "serviceaccount,root-ca-cert-publisher,garbagecollector"
)
ZONES = ("a", "b", "c")


class Kubelet(threading.Thread):
    """A context manager. The namespace enforces the restricted Pod Security Standard."""

    def __init__(self, api: ApiServer, bridge: Bridge, programs: pathlib.Path, namespace: str) -> None:
        super().__init__(daemon=True)
        self.api, self.bridge, self.namespace, self.base = api, bridge, namespace, f"/api/v1/namespaces/{namespace}"
        self.home = api.home / "pods"
        self.home.mkdir()
        self.images = {
            "posthouse": Image(self.home, programs / "posthoused", programs / "posthouse", etcd_of(programs)),
            "kubectl": Image(self.home, PROGRAMS / "kubectl"),
        }
        self.images["posthouse"].entrypoint = ENTRYPOINT
        self.images["kubectl"].environment = {"PATH": "/programs"}  # the real image has no shell or tools
        self.history: dict[str, Pod] = {}  # every pod that has existed, by uid
        self.aliases: dict[str, str] = {}  # names outside the cluster, each for the name of a service
        self.faults: list[str] = []
        self.not_before: dict[str, float] = {}  # the earliest start of a pod, by its name
        self.dns_lag = 2.0  # the age of the name server's answers, in seconds
        self._records: collections.deque[tuple[float, dict[str, list[str]]]] = collections.deque(maxlen=200)
        self._is_over = threading.Event()
        bridge.resolve = lambda name: self.lookup(self.aliases.get(name, name), self.dns_lag)

    def __enter__(self) -> "Kubelet":
        port = serve_exec(self)
        status = {
            "addresses": [{"type": "InternalIP", "address": GATEWAY}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
        }
        for zone in ZONES:
            metadata = {"name": zone, "labels": {"topology.kubernetes.io/zone": zone}}
            self.api.create("/api/v1/nodes", {"metadata": metadata, "status": status})
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.api.create("/api/v1/namespaces", {"metadata": {"name": self.namespace, "labels": labels}})
        self.api.start_controllers(CONTROLLERS)
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self.join()
        self.kill(list(self.history.values()))

    @property
    def pods(self) -> dict[str, Pod]:
        """The pods that exist and are no job's, by name."""
        found = [pod for pod in list(self.history.values()) if pod.is_alive() and not pod.is_job]
        return {pod.name: pod for pod in sorted(found, key=lambda pod: pod.name)}

    def kill(self, pods: list[Pod]) -> None:
        for pod in pods:
            pod.kill()
        for pod in pods:
            pod.join(60)

    def volume(self, claim: str) -> pathlib.Path:
        (self.home / claim / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
        return self.home / claim

    def lookup(self, name: str, age: float = 0) -> list[str]:
        """The ready endpoints of a service, or the one of a pod in it."""
        then = time.monotonic() - age
        return next((records.get(name, []) for at, records in reversed(list(self._records)) if at <= then), [])

    def run(self) -> None:
        while not self._is_over.wait(0.4):
            listed = {pod["metadata"]["uid"]: pod for pod in self.api.request("GET", self.base + "/pods")[1]["items"]}
            for uid, stored in listed.items():
                if "nodeName" not in stored["spec"]:
                    self._schedule(stored["metadata"])
                elif uid not in self.history:
                    pod = Pod(self, stored)
                    pod.start()
                    self.history[uid] = pod
            for uid, pod in self.history.items():
                if uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]:
                    pod.is_deleted.set()
            self._records.append((time.monotonic(), self._endpoints()))

    def _schedule(self, pod: Object) -> None:
        zone = ZONES[int(pod["labels"].get("apps.kubernetes.io/pod-index", 0)) % len(ZONES)]
        binding = {"metadata": {"name": pod["name"]}, "target": {"kind": "Node", "name": zone}}
        self.api.request("POST", f"{self.base}/pods/{pod['name']}/binding", binding)

    def _endpoints(self) -> dict[str, list[str]]:
        records = collections.defaultdict(list)
        path = f"/apis/discovery.k8s.io/v1/namespaces/{self.namespace}/endpointslices"
        for one in self.api.request("GET", path)[1]["items"]:
            service = f"{one['metadata']['labels']['kubernetes.io/service-name']}.{self.namespace}.svc.cluster.local"
            for endpoint in (each for each in one["endpoints"] or [] if each["conditions"]["ready"]):
                records[service] += endpoint["addresses"]
                if "hostname" in endpoint:
                    records[f"{endpoint['hostname']}.{service}"] += endpoint["addresses"]
        return records


def serve_exec(kubelet: Kubelet) -> int:
    """Serves /exec/NAMESPACE/POD/CONTAINER by v5.channel.k8s.io, without standard input. Returns the port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            url = urllib.parse.urlsplit(self.path)
            key = self.headers["Sec-WebSocket-Key"] + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"  # RFC 6455 section 1.3
            self.send_response_only(101)
            self.send_header("Connection", "Upgrade")
            self.send_header("Upgrade", "websocket")
            self.send_header("Sec-WebSocket-Accept", base64.b64encode(hashlib.sha1(key.encode()).digest()).decode())
            self.send_header("Sec-WebSocket-Protocol", "v5.channel.k8s.io")
            self.end_headers()
            pod, command = kubelet.pods[url.path.split("/")[3]], urllib.parse.parse_qs(url.query)["command"]
            results = []
            worker = threading.Thread(target=lambda: results.append(pod.execute(*command)), daemon=True)
            worker.start()
            while worker.is_alive():
                self.wfile.write(b"\x8a\0")  # a pong, without which kubectl gives up
                worker.join(5)
            (done,) = results
            status = {"status": "Failure" if done.returncode else "Success", "message": f"exit {done.returncode}"}
            for channel, text in enumerate([done.stdout, done.stderr, json.dumps(status)], 1):
                self.wfile.write(struct.pack(">BBQB", 0x82, 127, len(text.encode()) + 1, channel) + text.encode())
            self.wfile.write(struct.pack(">BBH", 0x88, 2, 1000))
            self.rfile.read()

    server = http.server.ThreadingHTTPServer((GATEWAY, 0), Handler)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(kubelet.api.certificate, kubelet.api.key)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port
