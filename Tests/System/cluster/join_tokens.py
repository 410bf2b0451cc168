#!/usr/bin/env python3
"""Join tokens on loopback: refusals, interrupted and simultaneous joins, the endpoint's bounds, and a lost disk."""

# /// rows
# [join-tokens]
# shows = "refused tokens, interrupted joins, a lost disk"
# cores = 1
# seconds = 900
# ///

import base64
import concurrent.futures
import contextlib
import hashlib
import json
import pathlib
import shutil
import socket
import ssl
import subprocess
import sys
import urllib.request

from harness.cluster import LAN, Cluster
from harness.node import Report, arguments, poll

PREFIX = "phjoin1_"
report = Report("join-tokens")


def altered(token, start, end, part):
    """Returns the token with other bytes, and a correct checksum."""
    text = token.removeprefix(PREFIX)
    body = bytearray(base64.b32decode(text.upper() + "=" * (-len(text) % 8))[:-4])
    body[start:end] = part
    return PREFIX + base64.b32encode(body + hashlib.sha256(body).digest()[:4]).decode().rstrip("=").lower()


def join(c, node, token, stdin=""):
    return c.tool("cluster", "join", token, "--no-start", *node.options(), check=False, stdin=stdin)


def refuses(c, what, token, status, words, name="n9"):
    node = c.node(name)
    done = join(c, node, token)
    files = {path.name for path in pathlib.Path(node.data).rglob("*")}
    is_clean = files <= {"certificates", "node.key"} and token[20:60] not in done.stderr
    report.check(f"{what} joins nothing", done.returncode == status and words in done.stderr and is_clean, done.stderr)


def refusals(c):
    token = c.token()
    refuses(c, "a cut token", token[:-3], 2, "mistyped")
    refuses(c, "a token without its beginning", token[3:], 2, "neither a file nor")
    refuses(c, "another secret", altered(token, 64, 80, bytes(16)), 4, "unknown")
    refuses(c, "another pin", altered(token, 0, 32, bytes(32)), 4, "was not sent")
    refuses(c, "a name that exists", token, 6, "--replace n1", name="n1")
    node = c.node("n9")
    node.edge_port = c["n1"].edge_port
    done = c.tool("cluster", "join", token, *node.options(), check=False)
    report.check("a port in use is refused", done.returncode == 6 and "--edge-port" in done.stderr, done.stderr)
    report.check("no refusal consumes the token", c["n1"].json("cluster", "tokens")[-1]["state"] == "open")
    c["n1"].posthouse("cluster", "revoke", token)
    refuses(c, "a revoked token", token, 4, "revoked")
    token = c.token("--life", "1s")
    poll(60, lambda: c["n1"].json("cluster", "tokens")[-1]["state"] == "expired", 0.5)
    refuses(c, "an expired token", token, 4, "expired")
    reader = ["--address", c["n1"].grpc, "--admin-token", c["n1"].json("admin", "token", "--read-only")["token"]]
    statuses = [c.tool("cluster", "token", *words, check=False).returncode for words in (reader, reader[:2])]
    report.check("neither a read-only token nor loopback makes a join token", statuses == [4, 4], statuses)
    brief = c["n1"].json("admin", "token", "--ttl", "10m")["token"]
    made = json.loads(c.tool("cluster", "token", "--life=24h", *reader[:3], brief, "-o", "json").stdout)
    report.check("a token expires with its admin token", made["expires"] < c["n1"].json("cluster", "token")["expires"])


def impostor(c):
    """The server has a valid certificate of the cluster's CA, but not the pinned key."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*(f"{c['n1'].data}/certificates/edge.{kind}" for kind in ("pem", "key")))
    context.set_alpn_protocols(["h2"])

    def receive():
        with context.wrap_socket(server.accept()[0], server_side=True) as line, contextlib.suppress(OSError):
            return line.recv(4096)

    with socket.create_server(("127.0.0.1", 0)) as server, concurrent.futures.ThreadPoolExecutor() as pool:
        server.settimeout(120)
        received = pool.submit(receive)
        token = altered(c.token(), 80, None, f"127.0.0.1:{server.getsockname()[1]}".encode())
        refuses(c, "another server", token, 4, "was not sent")
        report.check("that server receives no byte", not received.result())


def connect(port, name):
    """Returns a connection without a certificate that the node has greeted, or None."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    with contextlib.suppress(OSError):
        line = context.wrap_socket(socket.create_connection(("127.0.0.1", port), 60), server_hostname=name)
        line.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
        if line.recv(4096):
            return line
    return None


def is_open(line):
    line.setblocking(False)
    try:
        return bool(line.recv(4096))
    except OSError as error:
        return isinstance(error, ssl.SSLWantReadError)


def bounds(c):
    port = c["n1"].cluster_port
    report.check("other server names require a certificate", not any(connect(port, name) for name in (None, "n1")))
    asked = ["curl", "-sik", "--noproxy", "*", "--connect-to", f"::127.0.0.1:{port}", "-d", ""]
    asked += ["-H", "content-type: application/grpc", "https://posthouse-join/posthouse.cluster.v1.Cluster/Sync"]
    answer = subprocess.run(asked, capture_output=True, text=True, timeout=60).stdout
    report.check("the endpoint has none of the nodes' methods", "grpc-status: 12" in answer, answer)
    lines = [line for _ in range(40) if (line := connect(port, "posthouse-join"))]
    report.check("at most 32 connections stay open", lines and poll(10, lambda: sum(map(is_open, lines)) <= 32))
    report.check("all are closed in time", poll(50, lambda: not any(map(is_open, lines)), 0.5))


def one_use(c):
    token = c.token()
    rivals = [c.node("n2") for _ in range(4)]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        statuses = list(pool.map(lambda node: join(c, node, "-", stdin=token + "\r\n").returncode, rivals))
    report.check("one of four simultaneous joins succeeds", sorted(statuses) == [0, 4, 4, 4], statuses)
    c["n1"].kill9()
    c["n1"].start(120)
    refuses(c, "a used token, after kill -9 of its node,", token, 4, "already used by n2")
    winner = rivals[statuses.index(0)]
    for path in pathlib.Path(winner.data).rglob("*"):
        if path.is_file() and path.name != "node.key":
            path.unlink()
    pathlib.Path(c.home, "token").write_text(token)
    report.check("a join that has lost the answer is repeated", c.join(winner, "token").running())

    node = c.node("n3")
    node.settings["cluster.zone"] = 'rack "c"'
    token = c.token(at="n2")
    command = [f"{c.programs}/posthouse", "cluster", "join", token, "--no-start", *node.options()]
    for name in ("node.key", "roster"):
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
            poll(60, pathlib.Path(node.data, "certificates", name).exists, 0.001)
            process.kill()
    report.check("a killed join is repeated", c.join(node, token).running())
    c.settle()
    text = pathlib.Path(c["n1"].data, "audit.log").read_text()
    entries = {(entry["action"], entry["outcome"]) for entry in map(json.loads, text.splitlines())}
    wanted = {(action, "done") for action in ("join_token.create", "join_token.revoke", "cluster.join")}
    report.check("the audit log has tokens, joins and refusals", wanted | {("cluster.join", "forbidden")} <= entries)
    report.check("no log has a token", PREFIX not in text + c["n1"].log())


def settings(c):
    node = c["n3"]
    pathlib.Path(c.home, "own.toml").write_text('cluster.zone = "z"')
    shown = c.tool("config", "show", "--data", node.data, "--config", "own.toml", "-o", "json").stdout
    origins = {row["key"]: row["origin"] for row in json.loads(shown)}
    is_layered = origins["cluster.zone"] == "own.toml:1" and "/cluster.toml:" in origins["edge_tls"]
    report.check("the configuration file overrides cluster.toml", is_layered)
    done = c.tool("cluster", "create", *node.options(), "--region=eu", check=False)
    report.check("a repeated command with other options is refused", done.returncode == 6, done.stderr)
    context = ssl.create_default_context(cafile=node.authority)
    headers = {"Authorization": f"Bearer {node.create_tenant('acme')}"}
    request = urllib.request.Request(f"{node.url}/v1/relays", headers=headers)
    with urllib.request.urlopen(request, context=context, timeout=60) as answer:
        listed = [f"https://{relay['grpc_tls']}" for relay in json.load(answer)["relays"]]
    report.check("the edge lists all nodes", listed == [one.url for one in c.nodes.values()], listed)
    with Cluster(c.a, report, nodes=1) as other:
        done = join(c, other["n1"], c.token())
        report.check("a node of another cluster is refused", done.returncode == 6, done.stderr)
        ends = {"a.example": node, "b.example": other["n1"]}
        cards = [end.json("federation", "card", name)["card"] for name, end in ends.items()]
        for end, card in zip(ends.values(), reversed(cards), strict=True):
            end.posthouse("federation", "add", card)
        has_met = poll(120, lambda: all(end.json("federation", "ls")[0]["last_contact"] for end in ends.values()), 1)
        report.check("cards without --url and --authority connect two clusters", has_met)


def lost_disks(c):
    def identities():
        return [(node["name"], node["node_id"], node["zone"]) for node in c["n2"].json("node", "ls")]

    before = identities()
    words = ["cluster", "join", c.token("--replace", "n3"), "--no-start", "--timeout=10s", *c.node("n3").options()]
    report.check("a node that is up is not replaced", "still up" in c.tool(*words, check=False).stderr)
    c["n3"].wipe()
    del c["n3"].settings["cluster.zone"]
    c.rejoin("n3")
    c.settle()
    report.check("a node without its disk returns with its id and zone", identities() == before)

    for node in c.nodes.values():
        node.kill9()
    first = c["n1"]
    old = pathlib.Path(first.data).rename(f"{first.home}/old")
    shutil.copytree(old / "certificates", f"{first.data}/certificates")
    shutil.copy(old / "cluster.toml", first.data)
    first.begin()
    is_waiting = poll(120, lambda: "already exists" in first.log())
    done = first.posthouse("cluster", "init", "--yes", check=False)
    report.check("the first node bootstraps no second cluster", is_waiting and done.returncode == 6, done.stderr)
    for name in ("n2", "n3"):
        c[name].begin()
    for node in c.nodes.values():
        node.finish_start(120)
    report.check("it returns with the other nodes", len(first.json("node", "ls")) == 3)


def main():
    a = arguments(__doc__)
    with Cluster(a, report, LAN, nodes=1) as c:
        for part in (refusals, impostor, bounds, one_use, settings, lost_disks):
            part(c)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
