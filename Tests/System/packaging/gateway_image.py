#!/usr/bin/env python3
"""The gateway image under podman: curl reaches a plain HTTP service through both of its commands. Needs root.

The gateway has the arguments, the variables and the Secret of ops/gateway/kubernetes.yaml."""

# /// rows
# [gateway-image]
# shows = "the gateway image under podman, and its Kubernetes example"
# tier = "proof"
# needs = ["root", "network", "module"]
# pages = true
# cores = 1.5
# seconds = 2400
# ///

import contextlib
import subprocess
import sys

import yaml
from harness.artifacts import artifact
from harness.credentials import Root
from harness.gateway import token_of, token_options
from harness.node import ROOT, Node, Report, arguments, poll
from harness.outside import Outside
from harness.podman import Podman, unavailable

IMAGE = "posthouse-gateway"
# The host's network is the engine's own namespace.
CONFINED = "--network=host --read-only --read-only-tmpfs=false --passwd=false --cap-drop=ALL".split()
URL = "http://127.0.0.1:8080"
SERVICE = """
import http.server

class Shout(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).upper()
        self.send_response(200)
        self.send_header("Content-Type", self.headers["Content-Type"])
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

http.server.HTTPServer(("127.0.0.1", 9000), Shout).serve_forever()
"""
VERSIONS = "import importlib.metadata as m; print(*(f'{one.name}=={one.version}' for one in m.distributions()))"


class NodeBeside(Node):
    """A node in the engine's network."""

    def __init__(self, engine, programs):
        super().__init__(programs)
        self.engine = engine

    def command(self):
        return self.engine.in_network(*super().command())


def check_contents(report, engine):
    def run(*words):
        return engine.podman("run", "--rm", *CONFINED, IMAGE, *words)

    report.check("without a command it prints the help", run().startswith("usage: posthouse-gateway"))
    report.check("its user is not root", run("id", "-u") == "10001")
    pinned = {line for line in (ROOT / "ops/dev/requirements/gateway.txt").read_text().split() if "==" in line}
    pinned.add("posthouse==" + (ROOT / "VERSION").read_text().strip())
    others = pinned ^ set(run("/opt/posthouse/bin/python", "-c", VERSIONS).split())
    report.check("it has exactly the pinned packages", not others, others or "")
    report.check("the library's notice is in it", run("find", "/opt/posthouse", "-path", "*/posthouse-*/NOTICE"))


def start_gateway(engine, credential):
    """Returns the example's container."""
    pod = next(yaml.safe_load_all((ROOT / "ops/gateway/kubernetes.yaml").read_text()))["spec"]["template"]["spec"]
    container = pod["containers"][0]
    secret = engine.folder / "secret"
    secret.mkdir()
    (secret / "credential").write_text(credential)
    token_options(secret / "tokens", ["alice"])
    for file in secret.iterdir():
        file.chmod(pod["volumes"][0]["secret"]["defaultMode"])
    engine.run("chgrp", "-R", pod["securityContext"]["fsGroup"], secret)
    options = [f"--env={one['name']}={one['value']}" for one in container["env"]]
    options.append(f"--volume={secret}:{container['volumeMounts'][0]['mountPath']}:ro")
    engine.podman("run", "--detach", "--name=gateway", *CONFINED, *options, IMAGE, *container["args"])
    return container


def check_call(report, engine, programs):
    host = Outside(report, engine, programs)
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(NodeBeside(engine, programs))
        host.run("posthouse", "tenant", "create", "acme", "--admin-socket", node.admin)
        root = Root(programs, node.home, node.admin, f"http://{node.http}")
        service = subprocess.Popen(engine.in_network(sys.executable, "-c", SERVICE), stderr=subprocess.DEVNULL)
        stack.callback(stack.enter_context(service).kill)
        options = ["--user=4321", "--env=POSTHOUSE_CREDENTIAL=" + root.create("worker", "--serve", "shout")]
        command = "posthouse-http-worker shout --post http://127.0.0.1:9000/".split()
        engine.podman("run", "--detach", "--name=worker", *CONFINED, *options, IMAGE, *command)
        container = start_gateway(engine, root.create("gateway"))

        for probe in ("livenessProbe", "readinessProbe"):
            url = URL + container[probe]["httpGet"]["path"]
            report.check(f"the {probe} succeeds", poll(120, lambda url=url: host.status(url) == "200", 1))
        skill = f"{URL}/skills/acme/shout"
        token = ["--oauth2-bearer", token_of("alice")]
        poll(120, lambda: host.status(skill, *token) == "200", 1)
        said = host.run("curl", "--silent", skill, *token, "--json", '"hello"')
        report.check("a call passes both containers, which have no writable folder", said == '"HELLO"', said)
        report.check("a request without a token is refused", host.status(skill) == "401")
        for name in ("gateway", "worker"):
            engine.podman("stop", "--time=60", name)
            log = engine.run("podman", "logs", name).stderr
            report.check(f"SIGTERM stops the {name} with 0", engine.podman("wait", name) == "0", log[-600:])


def main():
    a = arguments(__doc__)
    report = Report("gateway-image")
    if why := unavailable():
        return report.skip(why)
    archive = artifact(a.bin, "gateway-image")
    report.number(f"archive {archive.stat().st_size / 1e6:.0f} MB")
    with Podman() as engine:
        engine.load(archive)
        check_contents(report, engine)
        check_call(report, engine, a.bin)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
