#!/usr/bin/env python3
"""A managed cluster renews its certificates, replaces its CA and evicts a node.  --only CASES  --seconds OF_LOAD"""

# /// rows
# [cluster-renewal]
# shows = "managed certificates: renewal, a new CA, an eviction"
# seconds = 1500
# ///

import concurrent.futures
import contextlib
import json
import os
import pathlib
import shutil
import socket
import ssl
import subprocess
import sys
import threading
import time

from cryptography import x509
from harness.cluster import LAN, Cluster, stopped
from harness.node import Node, Report, poll
from harness.package import package_variables, use_package
from harness.workload import Workload, clock_ahead

NODE_CLIENT = """const [host, port, ca] = process.argv.slice(1);
require("tls").connect({host, port, ca: require("fs").readFileSync(ca)}, () => process.exit(0));"""


class Load(contextlib.ExitStack):
    """Calls six skills without a pause, with credentials that embed the first CA."""

    def __init__(self, c):
        super().__init__()
        self.calls, self.failures, self.longest = [], [], 0.0
        self.credential = c.credential("shop")
        worker, self.caller = self.agent(c.credential("worker", "--serve", "s*")), self.agent(self.credential)
        self.sending = threading.Lock()
        self.over = threading.Event()
        for n in range(6):
            worker.do("serve", f"s{n}")
            thread = threading.Thread(target=self.run, args=(f"acme/s{n}",), daemon=True)
            thread.start()
            self.callback(thread.join)
        self.callback(self.over.set)

    def agent(self, credential):
        return self.enter_context(
            Workload(package_variables(), credential=pathlib.Path(credential).read_text().strip())
        )

    def run(self, skill):
        while not self.over.wait(0.05):
            began = time.monotonic()
            try:
                with self.sending:
                    answer = self.caller.begin("call", skill, began, timeout=100)
                assert answer.result(120)["input"] == began
                self.calls.append(skill)
            except Exception as error:
                self.failures.append(repr(error))
            self.longest = max(self.longest, time.monotonic() - began)

    def judge(self, r):
        before = len(self.calls)
        r.check("all skills still answer", poll(120, lambda: len(set(self.calls[before:])) == 6))
        r.check("a new agent with the first CA calls", self.agent(self.credential).do("call", "acme/s0", timeout=100))
        self.close()
        r.check("no call has failed", not self.failures, self.failures[:3])
        r.number(f"{len(self.calls)} calls, the longest {self.longest:.1f} s")


def file(node, name):
    return pathlib.Path(node.data, "certificates", name)


def host(node):
    return node.url.removeprefix("https://").rpartition(":")[0]


def served(node, ca, name=None):
    """Returns the edge's certificate, which Python has verified strictly, or None."""
    context = ssl.create_default_context(cafile=ca)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    with socket.create_connection((host(node), node.edge_port), 30) as plain, contextlib.suppress(ssl.SSLError):
        with context.wrap_socket(plain, server_hostname=name or host(node)) as secure:
            return x509.load_der_x509_certificate(secure.getpeercert(True))
    return None


def verdicts(node, ca):
    address = f"{host(node)}:{node.edge_port}"
    lines = [
        ["openssl", "s_client", "-connect", address, "-CAfile", ca, "-verify_return_error", "-x509_strict"],
        # Debian's wget uses GnuTLS, and exits with 8 when the server has answered with an error.
        ["wget", "--no-proxy", "-qO-", "-t1", "--ca-certificate", ca, node.url],
        ["node", "-e", NODE_CLIENT, host(node), str(node.edge_port), ca],
    ]
    found = {"python": served(node, ca) is not None}
    for line in lines:
        if shutil.which(line[0]):
            found[line[0]] = subprocess.run(line, input=b"", capture_output=True, timeout=60).returncode in (0, 8)
    return found


def status(node):
    return node.json("tls", "replace-ca", "--status")


def certificate_warnings(node):
    return [line for line in node.json("check") if line["check"] == "certificates" and line["result"] != "ok"]


def keep_ca(c):
    return shutil.copy(c["n1"].authority, f"{c.home}/ca{status(c['n1'])['generation']}.pem")


def audited(node):
    entries = map(json.loads, pathlib.Path(node.data, "audit.log").read_text().splitlines())
    return [(entry["action"], entry["subject"]) for entry in entries]


def admin_token(node, *options):
    return node.posthouse("admin", "token", *options, "-o", "name").stdout.strip()


def remotely(c, node, token, *words):
    return c.tool(*words, "--address", node.grpc, "--admin-token", token, check=False)


def accepts(c, node, token):
    return remotely(c, node, token, "admin", "ls").returncode == 0


def signing_keys(node):
    """Returns the ids of the keys that verify agents' tokens."""
    keys = json.loads(pathlib.Path(node.data, "signing-keys.json").read_text())
    return {keys[role]["kid"] for role in ("current", "previous", "next") if role in keys}


def warnings_of(node):
    return {line["check"]: line["found"] for line in node.json("check") if line["result"] != "ok"}


def renewal(a, r):
    with Cluster(a, r, LAN, certificate_life="3m") as c, Load(c) as load:
        first = keep_ca(c)
        seen = {name: set() for name in c.nodes}
        warnings = []

        def look():
            for name, node in c.nodes.items():
                seen[name].add(served(node, first))
            warnings.extend(certificate_warnings(c["n1"]))

        poll(int(a.seconds) / 2, look, 5)
        done = c["n2"].json("tls", "replace-ca")
        r.check("the CA is replaced", (done["generation"], done["replacing"]) == (2, False), done)
        r.check("the old credentials are named", done["old_ca_credentials"] == ["acme/shop", "acme/worker"], done)
        poll(int(a.seconds) / 2, look, 5)
        load.judge(r)
        r.check("each handshake has verified", all(None not in found for found in seen.values()))
        counts = [len(found) for found in seen.values()]
        r.check("each edge has renewed", min(counts) >= max(3, int(a.seconds) // 90), counts)
        r.check("check has never warned of a certificate", not warnings, warnings[:2])
        for text in ("no longer trusted", "expires soon", "cannot renew"):
            r.check(f"no log says '{text}'", not any(text in node.log() for node in c.nodes.values()))
        for node in c.nodes.values():
            node.environment = (node.environment or {}) | clock_ahead(86_400)
        c.restart_all()
        r.check("the cluster starts a day after its certificates have expired", c["n3"].create_tenant("later"))


def interrupted(a, r):
    with Cluster(a, r, LAN, "public.host={node}.example.org") as c:
        n1, n2, n3 = c.nodes.values()
        cas = [keep_ca(c)]
        r.check("an edge has the other nodes' hosts", poll(60, lambda: served(n3, cas[0], "n1.example.org"), 1))
        # Each of two nodes proposes a CA while it is alone.
        n2.kill9()
        n3.kill9()
        late = n1.posthouse("tls", "replace-ca", "--wait", "3s", check=False)
        r.check("the command names the nodes that are down", late.returncode == 7 and "n2, n3" in late.stderr, late)
        proposals = {status(n1)["fingerprint"]}
        n1.kill9()
        n2.start(120)
        n2.posthouse("tls", "replace-ca", "--wait", "1s", check=False)
        proposals.add(status(n2)["fingerprint"])
        n1.start(120)
        n3.begin()
        poll(120, lambda: status(n2)["phase"] != "trusted")
        n2.kill9()
        n2.start(120)
        n3.finish_start(120)
        r.check("the nodes finish without the command", poll(120, lambda: not status(n1)["replacing"], 1))
        chosen = {status(node)["fingerprint"] for node in (n1, n2, n3)}
        r.check("one of two proposals wins", len(proposals) == 2 and chosen == {max(proposals)}, (proposals, chosen))
        cas.append(keep_ca(c))
        c.settle()
        n3.posthouse("tls", "replace-ca")
        cas.append(keep_ca(c))
        r.check(
            "nodes trust one CA", all(file(node, "ca.pem").read_text().count("BEGIN") == 1 for node in (n1, n2, n3))
        )
        c.restart_all()
        for ca in cas:
            found = verdicts(n2, ca)
            r.check(f"{', '.join(found)} verify with {os.path.basename(ca)}", all(found.values()), found)
        for name in {"openssl", "wget", "node"} - set(found):
            r.skip_part(f"the chain with {name}")
        c.tool("tls", "init", "--dir", "other")
        r.check("none verifies with another CA", not any(verdicts(n2, f"{c.home}/other/ca.pem").values()))


def eviction(a, r):
    with Cluster(a, r, LAN) as c:
        n1, n2, n3 = c.nodes.values()
        codes = [
            n2.posthouse("node", "evict", *words.split(), check=False).returncode for words in ("n2 -y", "n9 -y", "n1")
        ]
        r.check("evicting oneself, a typo and a missing confirmation are refused", codes == [6, 3, 4], codes)
        token = c.token(at="n3")
        own, other = admin_token(n1), admin_token(n3)
        c.expect("tokens work before the eviction", lambda: accepts(c, n2, own) and accepts(c, n2, other))
        child = remotely(c, n2, own, "admin", "token", "-o", "name").stdout.strip()
        key = n2.create_tenant("globex")
        jwt = n2.token(key)
        with Load(c) as load:
            cut = remotely(c, n2, own, "node", "evict", "n1", "--yes")
            r.check("an eviction that revokes its own token says how to go on", "repeat the command" in cut.stderr, cut)
            done = n2.json("node", "evict", "n1", "--yes", "--wait", "3m")
            r.check(
                "a running node is evicted and forgotten", done["forgotten"] and done["admitted"] == ["n2", "n3"], done
            )
            r.check("the command can be repeated elsewhere", n3.json("node", "evict", "n1", "--yes") == done)
            r.check("its secrets are replaced", not done["ca_problem"] and not done["signing_key_problem"], done)
            r.check("no older admin token is in doubt", done["older_admin_tokens"] == [], done)
            r.check("the old credentials are named", done["old_ca_credentials"] == ["acme/shop", "acme/worker"], done)
            r.check("no node has its signing key", not signing_keys(n1) & (signing_keys(n2) | signing_keys(n3)))
            found = [n2.get("/v1/channels", one)[0] for one in (jwt, n2.token(key))]
            r.check("an agent's token of that key is refused, and a new one works", found == [401, 200], found)
            tokens = [own, child, admin_token(n1, "--name", "late"), other, admin_token(n2)]
            for node in (n2, n3):
                found = [accepts(c, node, one) for one in tokens]
                r.check(f"{node.name} accepts only the others' admin tokens", found == [0, 0, 0, 1, 1], found)
            states = [row["state"] for row in n3.json("admin", "ls")]
            r.check("admin ls shows that", sorted(states) == ["active", "active", "revoked", "revoked"], states)
            joined = c.tool("cluster", "join", token, "--no-start", *c.node("n9").options(), check=False)
            r.check("an open join token is refused", joined.returncode == 4, joined)
            del c.nodes["n1"]
            found = warnings_of(n2)
            r.check("check has no warning of a secret", not {"ca", "signing-key"} & set(found), found)
            r.check("check names the credentials", "acme/shop, acme/worker" in found.get("credentials", ""), found)
            load.judge(r)
        r.check("the evicted node has not got the new CA", status(n1)["generation"] == 1)
        r.check("its admin token has not spread", "late" not in n2.posthouse("admin", "ls").stdout)
        r.check("the audit logs have it", ("node.evict", "n1") in audited(n2) and ("roster.key", "n1") in audited(n3))
        n1.close()
        c.add("n4")
        c.settle()
        c.restart_all()
        r.check("a listed token outlasts a restart, and works at a new node", accepts(c, c["n4"], other))
        found = []
        for _ in range(2):
            n2.posthouse("signing-key", "rotate", "--yes")
            found.append(poll(5, lambda: not accepts(c, n2, other)))
        r.check("it ends with the second rotation", [bool(one) for one in found] == [False, True], found)


def absence(a, r):
    with Cluster(a, r, LAN) as c:
        n1, _, n3 = c.nodes.values()
        c.tool("cluster", "join", c.token(), "--no-start", *c.node("n9").options())
        poll(60, lambda: "n9" in status(n3)["nodes"], 1)
        n3.kill9()
        done = n1.posthouse("node", "evict", "n9", "--yes", "--wait", "5s", check=False)
        r.check("evict names a node that is down", done.returncode == 7 and "n3 has not confirmed" in done.stdout, done)
        r.check("check asks for a new CA", "ca" in warnings_of(n1), warnings_of(n1))
        c.add("n4")
        n3.start(120)
        r.check("the node knows of the eviction when it serves", "n9" not in status(n3)["nodes"])
        r.check("the node learns of both changes", poll(60, lambda: status(n3)["nodes"] == ["n1", "n2", "n3", "n4"], 1))
        c.expect("the replacements finish", lambda: not {"ca", "signing-key"} & set(warnings_of(n1)))
        n3.kill9()
        file(n3, "roster").write_bytes(b"damaged")
        refused = subprocess.run(n3.command(), capture_output=True, text=True, timeout=120)
        r.check("a damaged roster ends the start", refused.returncode and "copy the file" in refused.stderr, refused)
        shutil.copy(file(n1, "roster"), file(n3, "roster"))
        n3.start(120)
        r.check("another node's roster repairs it", n3.json("tls", "replace-ca")["generation"] == 3)


def peer(a, r):
    with Cluster(a, r, LAN, nodes=2) as c, Cluster(a, r, nodes=1) as partner:
        n1, far = c["n1"], partner["n1"]
        cards = [n1.json("federation", "card", "acme.example"), far.json("federation", "card", "globex.example")]
        n1.posthouse("federation", "add", cards[1]["card"])
        far.posthouse("federation", "add", cards[0]["card"])

        def are_up():
            return all(node.json("federation", "ls")[0]["state"] == "up" for node in (n1, far))

        c.expect("the peers are up", are_up)
        c.tool("cluster", "join", c.token(), "--no-start", *c.node("n9").options())
        with concurrent.futures.ThreadPoolExecutor() as pool:
            evicting = pool.submit(n1.json, "node", "evict", "n9", "--yes")
            r.check("check warns of the signing key", poll(30, lambda: "signing-key" in warnings_of(n1), 0.5))
        done = evicting.result()
        r.check("evict waits for the key, and names the peer", not done["signing_key_problem"] and done["old_ca_peers"])

        def is_retired():
            return far.posthouse("federation", "add", cards[0]["card"], check=False).returncode == 6

        time.sleep(5)
        r.check("the peer has followed, and has dropped the old key", is_retired() and poll(30, are_up))


def joins(a, r):
    with Cluster(a, r, LAN, nodes=2) as c:
        n1, n2 = c.nodes.values()

        def join(token, name):
            return c.tool("cluster", "join", token, "--no-start", "--timeout=60s", *c.node(name).options(), check=False)

        alice = admin_token(n1, "--name", "alice")
        c.expect("the token works", lambda: accepts(c, n2, alice))
        token = remotely(c, n2, alice, "cluster", "token", "-o", "name").stdout.strip()
        n1.posthouse("admin", "revoke", "alice", "--yes")
        refused = join(token, "n8")
        r.check("a join token ends with its operator", refused.returncode == 4 and "revoked" in refused.stderr, refused)
        # Both machines wait for their stalled sponsors, and so ask at the same moment.
        for attempt in range(5):
            name, tokens = f"twin{attempt}", [c.token(at="n1"), c.token(at="n2")]
            with concurrent.futures.ThreadPoolExecutor() as pool:
                with stopped(n1.pid, n2.pid):
                    joining = [pool.submit(join, one, name) for one in tokens]
                    time.sleep(1)
            codes = sorted(one.result().returncode for one in joining)
            r.check(f"one of two machines gets the name {name}", codes == [0, 6], codes)
            r.check("the roster has the name once", poll(10, lambda name=name: status(n1)["nodes"].count(name) == 1))


def unmanaged(a, r):
    with Node(a.bin) as node:
        for words in ("tls replace-ca", "node evict n1 --yes"):
            done = node.posthouse(*words.split(), check=False)
            r.check(
                f"{words} requires a managed cluster", done.returncode == 6 and "cluster create" in done.stderr, done
            )


def main():
    a = use_package(__doc__, seconds="200")
    r = Report("managed certificates")
    for case in (unmanaged, renewal, interrupted, eviction, absence, peer, joins):
        if not a.only or case.__name__ in a.only.split(","):
            case(a, r)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
