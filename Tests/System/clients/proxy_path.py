#!/usr/bin/env python3
"""`posthouse path` against real nginx and HAProxy: each fault is found by name, the printed remedy mends the fault, and
good paths give no finding. --counts proof waits for nginx's default of 60 s, with the command's default --idle."""

# /// rows
# [proxy_path]
# shows = "posthouse path names the faults of real proxies, and its remedies fix them"
# pages = true
# alone = true
# seconds = 150
# full = 400
# ///

import concurrent.futures
import contextlib
import dataclasses
import datetime
import ipaddress
import json
import os
import pathlib
import pty
import re
import select
import shutil
import socketserver
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from typing import Any, TypedDict, Unpack

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from harness.node import Node, Report, arguments
from harness.proxy import EDGE, STREAM_MODULE, connect, nginx_configuration, reserved_address, running, shown, started

Places = dict[str, list[str]]
Findings = list[dict[str, Any]]
NGINX_TLS = ["ssl_certificate PEM;", "ssl_certificate_key KEY;", "ssl_protocols TLSv1.2 TLSv1.3;"]
HAPROXY_TLS = "bind LISTEN ssl crt PEM alpn h2,http/1.1"
SOUND: dict[str, Places] = {
    "nginx": {"server": ["listen LISTEN http2;", "client_max_body_size 0;"], "location": ["grpc_pass grpc://NODE;"]},
    "haproxy": {"global": ["maxconn 100"], "frontend": [HAPROXY_TLS], "backend": ["server NAME NODE proto h2"]},
}


def write_certificates(home: pathlib.Path) -> None:
    """Writes an authority and certificates with their keys, each to NAME.pem."""
    pem, now = serialization.Encoding.PEM, datetime.datetime.now(datetime.UTC)
    here = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
    rows: list[tuple[str, str, int, x509.ExtensionType]] = [
        ("ca", "ca", -1, x509.BasicConstraints(True, None)),
        ("good", "ca", -1, here),
        ("other", "ca", -1, x509.SubjectAlternativeName([x509.DNSName("other.example")])),
        ("expired", "ca", -9, here),
        ("early", "ca", 1, here),
        ("stranger", "stranger", -1, here),
    ]
    keys = {row[0]: ec.generate_private_key(ec.SECP256R1()) for row in rows}
    for name, issuer, day, extension in rows:
        builder = x509.CertificateBuilder(
            x509.Name.from_rfc4514_string(f"CN={issuer}"),
            x509.Name.from_rfc4514_string(f"CN={name}"),
            keys[name].public_key(),
            x509.random_serial_number(),
            now + datetime.timedelta(day),
            now + datetime.timedelta(day + 3),
        )
        text = builder.add_extension(extension, False).sign(keys[issuer], hashes.SHA256()).public_bytes(pem)
        if name != "ca":
            text += keys[name].private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        (home / f"{name}.pem").touch(0o600)
        (home / f"{name}.pem").write_bytes(text)


def changed(lines: list[str], added: list[str], removed: list[str]) -> list[str]:
    """Edits a section as an operator would: a new line replaces the line of the same directive."""

    def directive(line: str) -> str:
        return re.findall(r"(?:no )?((?:timeout |option )?\S+)", line)[0].replace("grpc_pass", "proxy_pass")

    replaced = {directive(line) for line in added}
    return [line for line in lines if directive(line) not in replaced and not line.startswith(tuple(removed))] + added


@dataclasses.dataclass
class Case:
    """A proxy whose configuration differs from a sound one by `fault`."""

    program: str
    title: str
    findings: str
    fault: Places
    says: str = ""
    has_remedy: bool = True
    certificate: str = "good"
    scheme: str = ""


class Options(TypedDict, total=False):
    says: str
    has_remedy: bool
    certificate: str
    scheme: str


def cases(cut: int) -> list[Case]:
    def nginx(
        title: str, findings: str, *server: str, to: str = "grpc_pass grpc://NODE;", **more: Unpack[Options]
    ) -> Case:
        return Case("nginx", title, findings, {"server": [*server], "location": [to]}, **more)

    def stream(title: str, findings: str, *lines: str, **more: Unpack[Options]) -> Case:
        return Case("nginx", f"stream, {title}", findings, {"stream server": [*lines]}, **more)

    def haproxy(title: str, findings: str, *frontend: str, backend: str = "", **more: Unpack[Options]) -> Case:
        return Case("haproxy", title, findings, {"frontend": [*frontend], "backend": backend.splitlines()}, **more)

    short = [] if cut == 60 else [f"grpc_read_timeout {cut}s;", f"client_body_timeout {cut}s;"]
    tls, http1, node = ["listen LISTEN ssl;", *NGINX_TLS], "bind LISTEN ssl crt PEM", "proxy_pass NODE;"
    api = "proxy_pass http://API;"
    return [
        nginx("idle limit", "idle_cut", *short, says="nginx cuts idle streams after"),
        haproxy(
            "idle limit", "idle_cut", f"timeout client {cut}s", backend=f"timeout server {cut}s", says="HAProxy cuts"
        ),
        stream("idle limit", "idle_cut", "listen LISTEN;", node, "proxy_timeout 3s;", says="closing the connection"),
        haproxy("buffered requests", "buffering", "option http-buffer-request", says="HAProxy buffers"),
        haproxy("buffered responses", "buffering", backend="http-response wait-for-body time 1h"),
        nginx("grpc_pass with TLS", "headers_held", "listen LISTEN ssl http2;", *NGINX_TLS, says="nginx buffers"),
        haproxy("no HTTP/2 at all", "no_http2 no_http2_to_node", http1, backend="server NAME NODE", says="HAProxy"),
        haproxy("no ALPN", "no_http2", http1, says="HAProxy does not offer HTTP/2"),
        haproxy("HTTP/1 to the node", "no_http2_to_node", "bind LISTEN proto h2", backend="server NAME NODE"),
        nginx("no HTTP/2", "no_http2", "listen LISTEN;"),
        nginx(
            "no HTTP/2, one address with the API",
            "no_http2 no_websocket",
            "listen LISTEN;",
            f"location /v1/ {{ {api} }}",
        ),
        nginx("proxy_pass", "no_http2_to_node", to="proxy_pass http://NODE;"),
        stream("no ALPN", "no_http2", *tls, node),
        haproxy("another host", "certificate_name", certificate="other", says="for other.example, not for 127.0.0.1"),
        nginx("another host", "certificate_name", *tls, to=api, certificate="other"),
        haproxy("expired", "certificate_expired", certificate="expired"),
        haproxy("unknown authority", "certificate_untrusted", certificate="stranger"),
        haproxy("not valid yet", "certificate_not_yet_valid", certificate="early", has_remedy=False),
        haproxy("client certificates", "tls_failed", f"{HAPROXY_TLS} verify required ca-file PEM", has_remedy=False),
        Case("haproxy", "TLS 1.2", "no_tls13", {"global": ["ssl-default-bind-options ssl-max-ver TLSv1.2"]}),
        nginx("small messages", "body_limit", "client_max_body_size 1m;", says="256.0 KiB passes"),
        nginx("short streams", "body_limit", "client_max_body_size 100m;", says="total bytes"),
        nginx("small API bodies", "body_limit", "listen LISTEN;", "client_max_body_size 20k;", to=api, says="16.0 KiB"),
        nginx("https to a plain port", "port_without_tls", scheme="https", has_remedy=False),
        haproxy("https to a plain port", "port_without_tls", "bind LISTEN", scheme="https", has_remedy=False),
        nginx("http to a TLS port", "port_wants_tls", *tls, scheme="http", has_remedy=False),
        haproxy("http to a TLS port", "port_wants_tls", scheme="http", has_remedy=False),
        nginx("no node", "no_node", to="grpc_pass grpc://DEAD;", has_remedy=False),
        haproxy("no node", "no_node", backend="server NAME DEAD proto h2\nretries 0", has_remedy=False),
        stream("no node", "no_node", "listen LISTEN;", "proxy_pass DEAD;", has_remedy=False),
        nginx(
            "only the HTTP API",
            "no_grpc no_websocket",
            "listen LISTEN ssl http2;",
            *NGINX_TLS,
            to=api,
            has_remedy=False,
        ),
        haproxy("HTTP and WebSocket", "no_grpc", backend="server NAME API", says="HAProxy", has_remedy=False),
        nginx("a sign-in page", "not_routed", "return 302 /login;", says="/login", has_remedy=False),
    ]


def configuration(program: str, places: Places) -> str:
    text = {place: "\n".join(lines) for place, lines in places.items()}
    if program == "haproxy":
        return (
            f"global\n{text['global']}\ndefaults\nmode http\ntimeout connect 20s\n"
            f"frontend front\n{text['frontend']}\ndefault_backend back\nbackend back\n{text['backend']}\n"
        )
    if "stream server" in text:
        return nginx_configuration(f"stream {{ server {{ {text['stream server']} }} }}", "")
    return nginx_configuration("", f"server {{ {text['server']} location / {{ {text['location']} }} }}")


class Trial:
    """Runs the command and checks its reports."""

    def __init__(self, report: Report, node: Node, home: pathlib.Path, proof: bool) -> None:
        self.node, self.home = node, home
        self.cut = 60 if proof else 3
        self.idle = [] if proof else ["--idle", "6s"]
        self.report, self.lock = report, threading.Lock()

    def check(self, title: str, condition: object, detail: object = "") -> None:
        with self.lock:
            self.report.check(title, condition, detail)

    def command(self, *words: str) -> list[str]:
        patience = [] if "--timeout" in words else ["--timeout", "30s"]
        return [str(self.node.programs / "posthouse"), "path", "--ca", str(self.home / "ca.pem"), *patience, *words]

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(*words), capture_output=True, text=True, timeout=200)

    def expect(
        self, title: str, names: str, code: int, *words: str, says: str = "", skipped: str | None = None
    ) -> Findings:
        """Checks the names of the findings and the exit code, and returns the findings."""
        done = self.run(*words, "-o", "json")
        addresses = json.loads(done.stdout or "{}").get("addresses", [])
        # A busy machine may earn the warning about slow uploads.
        findings = [one for address in addresses for one in address["findings"] if one["name"] != "slow_upload"]
        left_out = " ".join(
            one["probe"] for address in addresses for one in address["probes"] if one["result"] == "skipped"
        )
        told = "; ".join(f"{one['name']}: {one['found']}" for one in findings)
        passed = [one["name"] for one in findings] == names.split() and done.returncode == code and says in told
        is_discreet = not re.search("sk_live_|eyJ", done.stdout + done.stderr)
        self.check(
            title,
            passed and is_discreet and skipped in (None, left_out),
            f"exit {done.returncode} {told} {done.stderr}",
        )
        return findings

    def secret(self, name: str, text: str) -> list[str]:
        (self.home / name).touch(0o600)
        (self.home / name).write_text(text + "\n")
        return ["--key-file", str(self.home / name)]

    def through(self, case: Case, places: Places) -> Findings:
        """Tests the path through a proxy with this configuration."""
        with reserved_address() as address, reserved_address() as dead:
            pem = str(self.home / f"{case.certificate}.pem")
            values = dict(
                LISTEN=address, NODE=self.node.grpc, API=self.node.http, DEAD=dead, NAME="n1", PEM=pem, KEY=pem
            )
            text = configuration(case.program, places)
            words = [f"{case.scheme or ('https' if 'PEM' in text else 'http')}://{address}"]
            if "API" in "".join(places.get("location", [])) and "no_grpc" not in case.findings:
                words = [f"http://{self.node.grpc}", "--api", *words]
            words += self.idle if "idle" in case.title else ["--idle", "0"]
            words += ["--timeout", "4s"] if case.findings in ("buffering", "headers_held") else []
            code = 0 if case.findings in ("", "no_tls13", "no_grpc") else 1
            with running(case.program, re.sub("|".join(values), lambda word: values[word[0]], text), address):
                return self.expect(f"{case.program}: {case.title}", case.findings, code, *words, says=case.says)

    def find_and_mend(self, case: Case) -> None:
        places = dict(SOUND[case.program])
        for place, lines in case.fault.items():
            places[place] = changed(places.get(place, []), lines, [])
        findings = self.through(case, places)
        if case.findings == "idle_cut" and findings:
            after, limit = (findings[0]["after_ms"] or 0) / 1000, 3 if "stream server" in places else self.cut
            slack = 1 if self.cut == 60 else 2.9
            self.check(
                f"{case.program}: {case.title}: the cut is timed at {limit} s", abs(after - limit) < slack, after
            )
        if not case.has_remedy:
            return
        certificate = case.certificate
        for remedy in (one for finding in findings for one in finding["remedies"] if one["proxy"] == case.program):
            place, _, replaces = remedy["place"].partition(", ")
            if place in places or replaces:
                places[place] = changed(places.get(place, []), remedy["set"], remedy["remove"])
                certificate = "good" if "PEM" in "".join(remedy["set"]) else certificate
        self.through(Case(case.program, f"{case.title}: the remedy mends it", "", {}, certificate=certificate), places)

    def credentials(self, node: Node, key: str) -> None:
        quick, api = [f"http://{node.grpc}", "--idle", "0"], ["--api", f"http://{node.http}"]
        token = self.secret("token", node.token(key))
        self.expect("a JWT needs no --api", "", 0, *quick, *token, skipped="http idle call")
        self.expect("a wrong JWT", "credential_refused", 4, *quick, *self.secret("bad-token", "eyJx.y.z"))
        self.expect("a wrong key", "credential_refused", 4, *quick, *api, *self.secret("bad-key", "sk_live_x"))
        # 127.1 is this test's node, under a name that the command does not know as loopback.
        far, far_api = (f"http://{address}".replace("127.0.0.1", "127.1") for address in (node.grpc, node.http))
        for words in ([far, *token], [*quick, "--api", far_api, *self.secret("far-key", key)]):
            done = self.run(*words)
            self.check("no credential goes in clear text unasked", done.returncode == 2 and "--insecure" in done.stderr)
        self.expect(
            "--insecure allows clear text", "", 0, far, "--idle", "0", "--insecure", *token, skipped="http idle call"
        )

    def command_line(self) -> None:
        url, api = f"http://{self.node.grpc}", f"http://{self.node.http}"
        self.expect("the HTTP API alone", "", 0, api, skipped="grpc call")
        self.expect("swapped ports", "wrong_port wrong_port", 1, api, "--api", url)
        with reserved_address() as dead:
            self.expect("a refused connection", "unreachable", 5, f"https://{dead}", says="refused")
        for words in (
            [],
            [self.node.grpc],
            [f"{url}/?hidden"],
            [f"{url}/v1", "--api", api],
            [f"http://me:hidden@{self.node.grpc}"],
            [url, "--idle", "2d"],
            [url, "--timeout", "0"],
            [url, "--admin-token", "hidden"],
            [url, "--key-file", str(self.home / "missing")],
            [url, *self.secret("lines", "eyJ\nhidden")],
            [url, *self.secret("lone-key", "sk_live_hidden"), "--credential-file", str(self.home / "lone-key")],
        ):
            done = self.run(*words)
            self.check("bad arguments", done.returncode == 2 and "hidden" not in done.stderr, done.stderr)
        with reserved_address() as address:
            server = f"server {{ listen {address}; location / {{ grpc_pass {self.node.grpc}; }} }}"
            with running("nginx", nginx_configuration("", server), address):
                table, wide, name, line = (
                    self.run(f"http://{address}", "-o", form).stdout for form in ("table", "wide", "name", "jsonl")
                )
        self.check("the table has the recognised proxy's settings", "LISTEN http2;" in table and "Envoy" not in table)
        self.check("-o wide has all settings", all(one in wide for one in ("HAProxy", "Envoy", "AWS", "Azure")))
        self.check(
            "-o name and -o jsonl", name == "no_http2\n" and line.count("\n") == 1 and not json.loads(line)["ok"]
        )

    def watched(self, address: str, act: Callable[[], object], *words: str) -> str:
        """Calls `act` when a terminal shows the progress of the idle wait, and returns the report."""
        screen, terminal = pty.openpty()
        command = self.command(f"http://{address}", *words)
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=terminal, text=True) as process:
            os.close(terminal)
            seen = b""
            while b"4 of 4 streams open" not in seen:
                seen += os.read(screen, 4096)
            act()
            output = process.communicate(timeout=100)[0]
        os.close(screen)
        return output

    def node_ends(self, end: Callable[[Node], object]) -> None:
        with Node(str(self.node.programs), auth="open") as node:
            names = self.watched(node.grpc, lambda: end(node), "-o", "name")
        self.check(f"a node's end ({end.__name__}) is no idle limit", names == "node_unavailable\n", names)

    def forgetful_firewall(self) -> None:
        node, forgotten = self.node, threading.Event()

        class Forward(socketserver.BaseRequestHandler):
            def handle(self) -> None:
                is_new = forgotten.is_set()
                with contextlib.suppress(OSError), connect(node.grpc) as behind:
                    other = {self.request: behind, behind: self.request}
                    while data := (source := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                        if is_new or not forgotten.is_set():
                            other[source].sendall(data)

        with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forward) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            text = self.watched(
                f"127.0.0.1:{server.server_address[1]}", forgotten.set, "--idle", "4s", "--timeout", "5s"
            )
            server.shutdown()
        self.check("a silent drop is found", "idle_cut: a firewall" in text and "open after" not in text)


def main() -> int:
    a = arguments(__doc__)
    report = Report("proxy_path")
    if not (shutil.which("haproxy") and shutil.which("nginx") and STREAM_MODULE.exists()):
        return report.absent("haproxy, or nginx with its stream module")
    with contextlib.ExitStack() as stack:
        home = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="posthouse-path-")))
        write_certificates(home)
        pem = str(home / "good.pem")
        tls = [*EDGE, "--grpc-tls", "127.0.0.1:0", "--cert", pem, "--key", pem]
        open_node, guarded = (
            stack.enter_context(Node(a.bin, auth=auth, config=shown("node"), keep=a.keep, extra=tls))
            for auth in ("open", "required")
        )
        trial = Trial(report, open_node, home, a.counts == "proof")
        key = guarded.create_tenant("acme")
        good = [("no proxy", guarded.grpc, guarded.grpc_tls, f"http://{guarded.http}")]
        for name in ("nginx", "haproxy"):
            proxy = stack.enter_context(started(name, guarded, pem))
            good.append((f"the manual's {name}", proxy.plain, proxy.tls, f"https://{proxy.web}"))
        # Jobs that mostly wait run side by side; the others take turns.
        waiting, busy = (stack.enter_context(concurrent.futures.ThreadPoolExecutor(count)) for count in (30, 2))
        jobs = [
            (waiting if case.findings in ("idle_cut", "buffering", "headers_held") else busy).submit(
                trial.find_and_mend, case
            )
            for case in cases(trial.cut)
        ]
        paths = [("an open node", [f"http://{open_node.edge}"], "call")]
        key_file = trial.secret("key", key)
        for title, plain, secure, api in good:
            for url in (f"http://{plain}", f"https://{secure}"):
                paths.append((f"{title}, {url}, with a key", [url, "--api", api, *key_file], ""))
                skipped = "http publish slim call" if title == "no proxy" else "publish slim call"
                paths.append((f"{title}, {url}, without a key", [url], skipped))
        for title, words, skipped in paths:
            jobs.append(
                waiting.submit(trial.expect, f"no finding: {title}", "", 0, *words, *trial.idle, skipped=skipped)
            )
        jobs += [waiting.submit(trial.node_ends, end) for end in (Node.kill9, Node.terminate)]
        jobs += [waiting.submit(trial.forgetful_firewall)]
        jobs += [busy.submit(trial.credentials, guarded, key), busy.submit(trial.command_line)]
        for job in jobs:
            job.result()
        channels = json.loads(open_node.posthouse("channel", "ls", "-o", "json").stdout)
        report.check("the probes leave no channel behind", channels == [], channels)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
