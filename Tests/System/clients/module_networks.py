#!/usr/bin/env python3
"""The module, in Python and in Node.js, treats CA files, forward proxies and wrong ports as the native library does.

--only old_node   instead, the node is of version 0.3.0, which has no WebSocket"""

# /// rows
# [module-networks]
# shows = "CA files, forward proxies and wrong ports on both back ends"
# needs = ["module"]
# seconds = 400
# [module-old-node]
# shows = "the module says that 0.3.0 has no WebSocket"
# args = "--only old_node"
# area = "upgrades"
# needs = ["module", "release 0.3.0"]
# seconds = 3600
# ///

import json
import os
import pathlib
import ssl
import subprocess
import sys
import tempfile
import threading

from harness.backend import use_backend
from harness.forward_proxy import ForwardProxy
from harness.history import released
from harness.node import ROOT
from harness.package import Case, run_cases, use_package
from harness.secure_node import SecureNode

ARGUMENTS = use_package(__doc__)
SCRATCH = tempfile.TemporaryDirectory()
PACKAGE = pathlib.Path(SCRATCH.name, "posthouse")
HIDDEN = "relay.hidden"
WORKS = "the call works"
# Both programs open an agent with each set of variables, and print the result of a call or the error.
PYTHON = f"""
import json, os, sys
from unittest import mock
from posthouse import BlockingAgent, SkytaleError
for variables in json.loads(sys.argv[1]):
    try:
        with mock.patch.dict(os.environ, variables), BlockingAgent("visitor") as agent:
            agent.search(timeout=10)
            agent.skill("echo")(lambda call: call.input)
            agent.start()
            print(agent.call("echo", "{WORKS}", timeout=20))
    except SkytaleError as error:
        print(error)
"""
NODE = f"""
import {{ Agent }} from "posthouse";
for (const variables of JSON.parse(process.argv[1])) {{
  Object.assign(process.env, variables);
  let agent;
  try {{
    agent = await Agent.open("visitor");
    await agent.search("", {{ timeoutMs: 10000 }});
    agent.skill("echo", (call) => call.input);
    await agent.start();
    console.log(await agent.call("echo", "{WORKS}", {{ timeoutMs: 20000 }}));
  }} catch (error) {{
    console.log(error.message);
  }}
  await agent?.close();
  for (const name in variables) delete process.env[name];
}}
"""
CLIENTS = {
    "native": ("native", [sys.executable, "-c", PYTHON]),
    "Python": ("wasm", [sys.executable, "-c", PYTHON]),
    "Node.js": ("wasm", ["node", "--input-type=module", "-e", NODE]),
}


class Site:
    def __init__(self, case):
        self.case = case
        self.home = pathlib.Path(case.enter_context(tempfile.TemporaryDirectory()))
        self.node = case.enter_context(SecureNode(ARGUMENTS, self.home, HIDDEN))
        self.usual = {
            "POSTHOUSE_URL": self.node.tls_url,
            "POSTHOUSE_API_KEY": self.node.create_tenant("acme"),
            "POSTHOUSE_AUTHORITY": self.node.authority,
            "POSTHOUSE_DATA_DIR": str(self.home / "visitor"),
            "POSTHOUSE_REGISTRY": "off",
        }

    def openssl(self, line):
        return subprocess.run(["openssl", *line.split()], cwd=self.home, capture_output=True, check=True).stdout

    def expect(self, rows, clients=CLIENTS):
        """Each row has a name, variables, and words that every client must print."""
        sets = json.dumps([self.usual | variables for _, variables, _ in rows])
        own = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        for client in clients:
            backend, line = CLIENTS[client]
            options = {"env": own | {"POSTHOUSE_BACKEND": backend}, "cwd": PACKAGE, "timeout": 180}
            done = subprocess.run([*line, sets], capture_output=True, text=True, **options)
            said = done.stdout.splitlines()
            self.case.check(f"{client} ends well", (done.returncode, len(said)) == (0, len(rows)), done.stderr[-900:])
            self.case.check(f"{client} shows no password", "mistyped" not in done.stdout + done.stderr)
            for (name, _, words), text in zip(rows, said, strict=False):
                # Only a proxy's refusal counts as an outage, for which an agent waits.
                is_late = "no answer in time" in text and "HTTP status 407" not in words
                self.case.check(f"{client}: {name}", words in text and not is_late, text)


def ca_files(case: Case) -> None:
    site = Site(case)
    pem = pathlib.Path(site.node.authority).read_text()
    der = ssl.PEM_cert_to_DER_cert(pem)
    stranger = site.openssl("req -x509 -newkey ed25519 -nodes -keyout other.key -subj /CN=other")
    files = [
        ("DER", der, WORKS),
        ("UTF-16", pem.replace("\n", "\r\n").encode("utf-16"), WORKS),
        ("one line", json.dumps(pem).encode("utf-8-sig"), WORKS),
        ("a bundle", stranger + "# Zürich\n".encode() + site.openssl("x509 -in ca.pem -addtrust serverAuth"), WORKS),
        ("another CA", stranger, "TLS: certificate verify failed"),
        ("empty", b"", "the file is empty"),
        ("damaged", ssl.DER_cert_to_PEM_cert(der[:-9]).encode(), "a certificate in the file is damaged"),
        ("a key", site.openssl("pkey -in ca.key -outform DER"), "but a private key"),
        ("a request", site.openssl("req -in node.csr -outform DER"), "holds no certificate (PEM or DER)"),
        ("PKCS 7", site.openssl("crl2pkcs7 -nocrl -certfile ca.pem -outform DER"), "openssl pkcs7 -inform DER"),
        ("PKCS 12", site.openssl("pkcs12 -export -nokeys -in ca.pem -passout pass:"), "openssl pkcs12"),
    ]
    for name, content, _ in files:
        (site.home / name).write_bytes(content)
    (site.home / "cas").mkdir()
    (site.home / "cas/ca.pem").write_text(pem)
    site.openssl("rehash cas")
    system = {"POSTHOUSE_AUTHORITY": ""}
    named = {"SSL_CERT_FILE": site.node.authority}
    site.expect(
        [(name, {"POSTHOUSE_AUTHORITY": str(site.home / name)}, words) for name, _, words in files]
        + [
            ("no file", {"POSTHOUSE_AUTHORITY": str(site.home / "none")}, "there is no file"),
            ("SSL_CERT_FILE", system | named, WORKS),
            ("the system's CAs", system, "TLS: certificate verify failed"),
            ("SSL_CERT_DIR", system | {"SSL_CERT_DIR": f"{site.home}/none:{site.home}/cas"}, WORKS),
            ("authority excludes others", named | {"POSTHOUSE_AUTHORITY": f"{site.home}/another CA"}, "verify failed"),
        ]
    )


def proxies(case: Case) -> None:
    site = Site(case)
    proxy = ForwardProxy({HIDDEN: "127.0.0.1", "other.hidden": "127.0.0.1"})
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    case.callback(proxy.shutdown)
    secure = {"POSTHOUSE_URL": site.node.tls_url.replace("127.0.0.1", HIDDEN), "HTTPS_PROXY": proxy.url}
    plain = {"POSTHOUSE_URL": f"http://{site.node.http}".replace("127.0.0.1", HIDDEN), "all_proxy": proxy.url}
    other = {"POSTHOUSE_URL": site.node.tls_url.replace("127.0.0.1", "other.hidden")}
    wrong = f"user:mistyped@{proxy.address}"
    site.expect(
        [
            ("TLS in a tunnel", secure, WORKS),
            ("plaintext in a tunnel", plain, WORKS),
            ("loopback needs no proxy", {"HTTPS_PROXY": wrong}, WORKS),
            ("another name", secure | other, "TLS: certificate verify failed"),
            ("a wrong password", secure | {"HTTPS_PROXY": wrong}, f"the proxy {proxy.address}: HTTP status 407"),
            ("SOCKS", secure | {"HTTPS_PROXY": f"socks5://{wrong}"}, "HTTPS_PROXY: socks5:// proxies are not"),
        ]
    )


def ports(case: Case) -> None:
    site = Site(case)
    node = site.node
    plain = {"POSTHOUSE_URL": f"http://{node.http}"}
    site.expect(
        [
            ("the gRPC port as relay", plain | {"POSTHOUSE_RELAY": f"http://{node.grpc}"}, WORKS),
            ("the same with TLS", {"POSTHOUSE_RELAY": node.tls_relay}, WORKS),
            ("localhost", {"POSTHOUSE_URL": node.tls_url.replace("127.0.0.1", "localhost")}, WORKS),
            ("https without TLS", {"POSTHOUSE_URL": f"https://{node.http}"}, "this port has no TLS"),
            ("https at the gRPC port", {"POSTHOUSE_URL": f"https://{node.grpc}"}, "this port has no TLS"),
            ("http with TLS", {"POSTHOUSE_URL": node.tls_url.replace("https", "http")}, "write https://"),
            ("the gRPC port as URL", {"POSTHOUSE_URL": f"http://{node.grpc}"}, "does not answer as a token API"),
        ]
    )
    rows = [
        ("HTTP/2", {"POSTHOUSE_CARRIER": "http2"}, "requires the native library"),
        ("only the relay has TLS", plain | {"POSTHOUSE_RELAY": node.tls_relay}, "check the address's port"),
    ]
    site.expect(rows, ["Python", "Node.js"])


def old_node(case: Case) -> None:
    site = Site(case)
    words = "the node's version has no WebSocket"
    rows = [("the URL", {}, words), ("with a relay", {"POSTHOUSE_RELAY": site.node.tls_relay}, words)]
    site.expect(rows, ["Python", "Node.js"])


if __name__ == "__main__":
    use_backend("wasm")
    subprocess.run([ROOT / "ops/dev/node", "--folder", PACKAGE, pathlib.Path(ARGUMENTS.bin).resolve()], check=True)
    CASES = [proxies, ca_files, ports]
    if ARGUMENTS.only == "old_node":
        ARGUMENTS.bin = str(released("0.3.0").programs)
        CASES = [old_node]
    sys.exit(run_cases("module-networks", ARGUMENTS, CASES, lanes=2))
