#!/usr/bin/env python3
"""curl streams a job through nginx, its gateway is killed, and it resumes at the other replica. The skill is a plain
HTTP server in a peer cluster, and every link between machines has TLS."""

# /// rows
# [gateway-peers]
# shows = "curl resumes a peer's HTTP service at another replica"
# pages = true
# seconds = 600
# ///

import itertools
import json
import os
import subprocess
import sys

from harness.assistant import KIT, Program
from harness.credentials import Root
from harness.gateway import Replicas, gateway_python, token_of
from harness.node import Report, poll
from harness.package import use_package
from harness.tls_peers import Peers

ARGUMENTS = use_package(__doc__)

from harness.gateway_skills import read_events  # noqa: E402

SKILL = "acme/count@host"


def start(p, *line):
    process = p.enter_context(subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    p.callback(process.kill)
    return process


def curl(p, replicas, *more):
    """Returns the gateway that has answered, and the events."""
    line = ["curl", "-siN", "--noproxy", "*", "--max-time", "120", "--cacert", replicas.authority]
    line += ["--oauth2-bearer", token_of("alice"), "-H", "Accept: text/event-stream", "--json", '{"word": "sheep"}']
    output = start(p, *line, *more, f"{replicas.url}/skills/{SKILL}").stdout
    head = [one.strip().lower().partition(": ")[::2] for one in itertools.takewhile(str.strip, output)]
    return replicas.replica_of(dict(head)), read_events(output)


def show(p):
    acme = Root(p.a.bin, p.home, p.host.admin, p.host.url, "acme")
    globex = Root(p.a.bin, p.home, p.away.admin, p.away.url, "globex")
    worker = acme.create("count", "--ca", p.host.authority, "--serve=count")
    front = globex.create("gateway", "--ca", p.away.authority)
    admission = ["globex@away/gateway", "--skill", "count", "--fingerprint", globex.fingerprint]
    p.host.posthouse("policy", "admit", *admission, "--root", str(acme.file))
    p.away.posthouse("policy", "trust", "acme@host", acme.fingerprint, "--root", str(globex.file))
    service = start(p, sys.executable, "-I", "-S", KIT / "counting_service.py")
    url = f"http://127.0.0.1:{int(service.stdout.readline())}/"
    command = [gateway_python(), "-m", "posthouse.integrations.http_worker", "count", "--post", url]
    Program(p, command, {"CREDENTIAL": worker}).serving()
    replicas = p.enter_context(Replicas(front, "--skill", "acme/*@host"))
    web = replicas.client()
    p.check("the peer's skill is listed", poll(60, lambda: SKILL in web.get("/skills").text, 0.2))

    first, events = curl(p, replicas)
    before = list(itertools.islice(events, 20))
    first.kill9()
    before += events
    p.check("the kill cuts the stream", before[-1].name == "part", f"after {len(before)} events")
    print(file=service.stdin, flush=True)
    second, events = curl(p, replicas, "-H", f"Last-Event-ID: {before[-1].id}")
    found = [one.data if one.name == "part" else one.name for one in (*before, *events)]
    p.check("the other replica resumes", second is not first)
    p.check("no event is lost or repeated", found == ["job", *(f"sheep {n}" for n in range(200)), "done"], found[-2:])
    service.kill()
    requests = service.stdout.read()
    users = [json.loads(one).get("posthouse-caller-user") for one in requests.lower().splitlines()]
    p.check("the service was called once, for the user", users == ["alice"], users)
    p.check("the service has not seen the token", token_of("alice") not in requests)


def main():
    report = Report("gateway-peers")
    with Peers() as peers:
        peers.open(ARGUMENTS, report, is_cluster=True)
        peers.worker.kill()
        os.environ["XDG_CONFIG_HOME"] = peers.folder()
        show(peers)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
