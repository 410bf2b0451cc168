"""A real kube-apiserver with its own etcd on loopback, and kubectl and helm for it. It validates, defaults and
stores objects, and issues service account tokens. harness/kubelet.py adds what runs pods."""

import contextlib
import json
import os
import pathlib
import secrets
import socket
import ssl
import subprocess
import tempfile
import urllib.error
import urllib.request
from collections.abc import Sequence
from typing import Any

from harness.certificates import certificates
from harness.node import ROOT, _die_with_parent, poll

PROGRAMS = ROOT / ".kubernetes/bin"


def install() -> bool:
    """Installs the programs if they are missing. Call it before entering a network namespace."""
    return subprocess.run([ROOT / "ops/dev/kubernetes"], check=False).returncode == 0


def _free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as held:
        return [held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


class ApiServer:
    """A context manager. Keys are paths of PEM files; the signing key is always a verification key, too.

    `url` is the server's address and the default issuer. `ca` is the file that verifies its certificate."""

    def __init__(
        self,
        *,
        issuer: str = "",
        signing_key: str = "",
        verification_keys: Sequence[str] = (),
        flags: Sequence[str] = (),
    ) -> None:
        self._folder = tempfile.TemporaryDirectory(prefix="posthouse-kubernetes-")
        self.home = pathlib.Path(self._folder.name)
        self.port, self._etcd_port, self._etcd_peer_port = _free_ports(3)
        self.url = f"https://127.0.0.1:{self.port}"
        self.issuer = issuer or self.url
        self.signing_key = signing_key or self.new_key()
        self.verification_keys = list(verification_keys)
        self.flags = list(flags)
        self.ca, self.certificate, self.key = certificates(str(self.home))
        self.admin_token = secrets.token_hex(16)
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        (self.home / "tokens.csv").write_text(f"{self.admin_token},admin,admin,system:masters\n")
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": self.ca}}],
            "users": [{"name": "admin", "user": {"token": self.admin_token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }
        self.kubeconfig = self.home / "kubeconfig"
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps(config))

    def __enter__(self) -> "ApiServer":
        clients, peers = (f"http://127.0.0.1:{port}" for port in (self._etcd_port, self._etcd_peer_port))
        try:
            self._spawn(
                "etcd",
                f"--data-dir={self.home}/etcd",
                f"--listen-client-urls={clients}",
                f"--advertise-client-urls={clients}",
                f"--listen-peer-urls={peers}",
                f"--initial-advertise-peer-urls={peers}",
                f"--initial-cluster=default={peers}",
            )
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._kill("kube-controller-manager")
        self.stop()
        self._kill("etcd")
        self._folder.cleanup()

    def new_key(self, algorithm: str = "RS256") -> str:
        """The path of a new private key that signs with RS256 or ES256."""
        kind, option = {"RS256": ("RSA", "rsa_keygen_bits:2048"), "ES256": ("EC", "ec_paramgen_curve:P-256")}[algorithm]
        path = self.home / f"{secrets.token_hex(4)}.key"
        key = subprocess.run(
            ["openssl", "genpkey", "-algorithm", kind, "-pkeyopt", option], check=True, capture_output=True
        )
        # The server reads an EC verification key in the SEC 1 form only.
        subprocess.run(["openssl", "pkey", "-traditional", "-out", path], input=key.stdout, check=True)
        return str(path)

    def start(self) -> None:
        self._spawn(
            "kube-apiserver",
            f"--etcd-servers=http://127.0.0.1:{self._etcd_port}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",  # the reconciler refuses a loopback address
            f"--secure-port={self.port}",
            "--permit-address-sharing",
            f"--tls-cert-file={self.certificate}",
            f"--tls-private-key-file={self.key}",
            f"--token-auth-file={self.home}/tokens.csv",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.96.0.0/16",
            f"--service-account-issuer={self.issuer}",
            f"--service-account-signing-key-file={self.signing_key}",
            *(
                f"--service-account-key-file={key}"
                for key in dict.fromkeys([self.signing_key, *self.verification_keys])
            ),
            *self.flags,
        )
        process = self._processes["kube-apiserver"]
        if not poll(180, lambda: process.poll() is not None or self._is_ready(), 0.25) or process.poll() is not None:
            raise RuntimeError(
                "kube-apiserver does not start: " + (self.home / "kube-apiserver.log").read_text()[-2000:]
            )

    def start_controllers(self, names: str) -> None:
        flags = f"--kubeconfig={self.kubeconfig} --root-ca-file={self.ca} --leader-elect=false --secure-port=0"
        self._spawn("kube-controller-manager", f"--controllers={names}", *flags.split())

    def stop(self) -> None:
        """Stops the API server. Its etcd keeps the objects for `start`."""
        self._kill("kube-apiserver")

    def restart(self, *, signing_key: str = "", verification_keys: Sequence[str] = ()) -> None:
        """Restarts at the same address. An earlier key stays published only if `verification_keys` names it."""
        self.stop()
        self.signing_key, self.verification_keys = signing_key or self.signing_key, list(verification_keys)
        self.start()

    def request(self, method: str, path: str, body: object = None, *, token: str | None = None) -> tuple[int, Any]:
        """(status, JSON or text) of a call as the administrator, or with `token`; an empty token calls anonymously."""
        token = self.admin_token if token is None else token
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Content-Type": kind} | ({"Authorization": f"Bearer {token}"} if token else {})
        data = None if body is None else json.dumps(body).encode()
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca))
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        try:
            with direct.open(
                urllib.request.Request(self.url + path, data, headers, method=method), timeout=60
            ) as answer:
                status, text = answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            status, text = error.code, error.read().decode()
        with contextlib.suppress(ValueError):
            return status, json.loads(text)
        return status, text

    def create(self, path: str, body: object) -> Any:
        """Creates an object unless it exists."""
        status, answer = self.request("POST", path, body)
        if status not in (201, 409):
            raise RuntimeError(f"POST {path}: {status} {answer}")
        return answer

    def service_account_token(self, namespace: str, name: str, audience: str, seconds: int = 600) -> str:
        """A token as a projected volume holds it, valid for at least 600 s. Creates the namespace and the account."""
        accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
        self.create("/api/v1/namespaces", {"metadata": {"name": namespace}})
        self.create(accounts, {"metadata": {"name": name}})
        issued = self.create(
            f"{accounts}/{name}/token", {"spec": {"audiences": [audience], "expirationSeconds": seconds}}
        )
        return str(issued["status"]["token"])

    def allow_anonymous_discovery(self) -> None:
        """Opens /.well-known/openid-configuration and /openid/v1/jwks, which by default need a service account."""
        binding = {
            "metadata": {"name": "anonymous-discovery"},
            "roleRef": {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"},
            "subjects": [{"kind": "Group", "name": "system:unauthenticated"}],
        }
        self.create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding)
        if not poll(30, lambda: self.request("GET", "/openid/v1/jwks", token="")[0] == 200):
            raise RuntimeError("the key set is not served anonymously")

    def run(self, program: str, *words: str, stdin: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs `kubectl` or `helm` against this server, as the administrator."""
        done = subprocess.run(
            [program, *words],
            env=self._environment(),
            input=stdin,
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )
        if check and done.returncode != 0:
            raise RuntimeError(
                f"{program} {' '.join(words)}: exit {done.returncode}: {done.stdout[-800:]}{done.stderr[-1500:]}"
            )
        return done

    def _environment(self) -> dict[str, str]:
        """Nothing is inherited that could name a proxy or another cluster."""
        return {"PATH": f"{PROGRAMS}:{os.environ['PATH']}", "HOME": str(self.home), "KUBECONFIG": str(self.kubeconfig)}

    def _is_ready(self) -> bool:
        try:
            return all(self.request("GET", path)[0] == 200 for path in ("/readyz", "/api/v1/namespaces/default"))
        except OSError:
            return False

    def _spawn(self, program: str, *flags: str) -> None:
        with open(self.home / f"{program}.log", "ab") as log:
            self._processes[program] = subprocess.Popen(
                [program, *flags], env=self._environment(), stdout=log, stderr=log, preexec_fn=_die_with_parent
            )

    def _kill(self, program: str) -> None:
        if process := self._processes.pop(program, None):
            process.kill()
            process.wait(30)
