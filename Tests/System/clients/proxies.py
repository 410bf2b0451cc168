#!/usr/bin/env python3
"""HAProxy and nginx in front of a node, both started from the configurations in ops/proxies; only
ports and the certificate's place are others. skytale-sdk, slim-bindings, the ChannelService and curl get
through, side by side, after silence and under load. --counts proof is silent for longer than proxies keep idle
connections."""

# /// rows
# [proxies]
# shows = "HAProxy and nginx as the manual sets them up: every client gets through"
# pages = true
# seconds = 90
# full = 300
# ///

import argparse
import concurrent.futures
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

import grpc
from harness.certificates import certificates
from harness.node import Node, Publisher, Report, SkytaleStream, arguments, mls_application, poll
from harness.proxy import EDGE, STREAM_MODULE, Proxy, shown, started
from harness.skytale_pair import converse as skytale_converse
from harness.slim_pair import NotInstalled, Setup, slim_python
from harness.slim_pair import converse as slim_converse

# --- clients -------------------------------------------------------------------------------------


Check = Callable[..., bool]


def curl(check: Check, proxy: Proxy, authority: str, key: str) -> None:
    """Several requests of one client over HTTP/2, and what they are answered."""
    base = ["curl", "-sS", "--http2", "--cacert", authority, "-m", "10"]
    status = ["-o", "/dev/null", "-w", "%{http_version} %{http_code}\n"]
    url = f"https://{proxy.web}"

    def ask(*words: str) -> str:
        done = subprocess.run([*base, *words], capture_output=True, text=True)
        return done.stdout + done.stderr

    words: list[str] = []
    for number in range(5):
        words += (["--next", *base[1:]] if number else []) + [*status, f"{url}/readyz"]
    got = ask(*words)
    check("curl --http2 is answered five times", got == "2 200\n" * 5, got)
    got = ask(*status, "-H", f"Authorization: Bearer {key}", "--json", "{}", f"{url}/v1/tokens")
    check("curl gets a token", got == "2 200\n", got)
    with tempfile.NamedTemporaryFile() as body:
        body.write(b" " * (1_100_000))
        body.flush()
        got = ask("-H", f"Authorization: Bearer {key}", "--json", f"@{body.name}", f"{url}/v1/tokens")
    check("a body over the limit is refused with code and limit", "too_large" in got and "1048576" in got, got)
    got = ask(*status, f"{url}/metrics")
    check("the proxy does not lead to the metrics", got == "2 404\n", got)


def unary(check: Check, what: str, address: str, authority: str = "") -> None:
    """Calls one after the other: from the second on, the proxy may use a connection it has."""
    if authority:
        trust = grpc.ssl_channel_credentials(pathlib.Path(authority).read_bytes())
        channel = grpc.secure_channel(address, trust)
    else:
        channel = grpc.insecure_channel(address)
    health = channel.unary_unary("/grpc.health.v1.Health/Check")
    try:
        got = [health(b"", timeout=10) for _ in range(20)]
        check(f"twenty calls in a row {what}", got == [b"\x08\x01"] * 20, f"{len(set(got))} different answers")
    except grpc.RpcError as error:
        check(f"twenty calls in a row {what}", False, error)
    finally:
        channel.close()


def load(check: Check, proxy: Proxy, count: int) -> None:
    publisher = Publisher(proxy.plain, None)
    reader = SkytaleStream(proxy.plain, keep_payloads=False)
    channel = f"acme/load/{proxy.name}"
    reader.subscribe(channel)
    sent = 0

    def publish() -> bool:
        nonlocal sent
        sent += 1
        publisher.publish(channel, mls_application(bytes(1_000)), producer=1, number=sent)
        return bool(reader.sequences)

    # The subscription comes by another stream: from the first message that is read on, all are.
    poll(10, publish)
    began = time.monotonic()
    for _ in range(count):
        publish()
    publisher.finish()
    poll(20, lambda: reader.sequences[-1:] == [sent])
    check(
        f"{count} messages under load, in order",
        reader.sequences == list(range((reader.sequences or [1])[0], sent + 1)) and len(publisher.acked) == sent,
        f"{len(publisher.acked)} acknowledged, {len(reader.sequences)} read in "
        f"{time.monotonic() - began:.1f} s, {publisher.error or reader.error or 'no error'}",
    )
    reader.close()


def silence(check: Check, proxy: Proxy, authority: str, seconds: float) -> None:
    """Streams and connections on which nobody says anything for so long are as good as new."""
    channel = f"acme/quiet/{proxy.name}"
    one, other = SkytaleStream(proxy.plain), SkytaleStream(proxy.plain)
    other.subscribe(channel)
    web = [
        "curl",
        "-sS",
        "--cacert",
        authority,
        "-o",
        "/dev/null",
        "-w",
        "%{http_code}",
        "-m",
        "10",
        f"https://{proxy.web}/readyz",
    ]
    subprocess.run(web, capture_output=True)
    time.sleep(seconds)
    one.publish(channel, mls_application(b"after silence"))
    got = poll(10, lambda: len(other.received) == 1)
    check(f"a stream goes on after {seconds:.0f} s of silence", got, one.error or other.error or "")
    status = subprocess.run(web, capture_output=True, text=True).stdout
    check(f"so does a connection to the HTTP API that the proxy kept for {seconds:.0f} s", status == "200", status)
    one.close()
    other.close()


def drive(
    report: Report,
    a: argparse.Namespace,
    node: Node,
    proxy: Proxy,
    authority: str,
    key: str,
    pool: concurrent.futures.Executor,
) -> list[concurrent.futures.Future]:
    """Everybody at once; the futures of what was begun."""
    proof = a.counts == "proof"

    def check(what: str, condition: object, detail: object = "") -> bool:
        return report.check(f"{proxy.name}: {what}", condition, detail)

    def slim(version: str) -> None:
        setup = Setup(f"https://{proxy.tls}", (version, version), authority=authority, count=20 if proof else 5)
        for scenario in ("p2p-mls", "grp-mls") if proof else ("p2p-mls",):
            outcome = slim_converse(setup, scenario)
            check(f"slim-bindings {version} {scenario}, TLS at the proxy", outcome.passed, outcome.detail)

    versions = ["1.4.1", "3.3.8"] if proof else ["1.4.1" if proxy.name == "nginx" else "3.3.8"]
    work = [
        pool.submit(
            skytale_converse,
            lambda what, *more: check(f"Skytale: {what}", *more),
            mode="keyless",
            grpc=proxy.plain,
            http=node.http,
            key=key,
            channel=f"acme/team/{proxy.name}",
            extended=proof,
        ),
        pool.submit(load, check, proxy, 20_000 if proof else 2_000),
        pool.submit(silence, check, proxy, authority, 70 if proof else 2),
        pool.submit(curl, check, proxy, authority, key),
        pool.submit(unary, check, "without TLS", proxy.plain),
        pool.submit(unary, check, "with TLS", proxy.tls, authority),
        pool.submit(unary, check, "with the node's own TLS, passed through", proxy.through, authority),
        *(pool.submit(slim, version) for version in versions),
    ]
    return work


def main() -> int:
    a = arguments(__doc__)
    report = Report("proxies")
    for program in ("haproxy", "nginx", "curl"):
        if not shutil.which(program):
            return report.absent(f"there is no program {program}")
    if not STREAM_MODULE.exists():
        return report.absent("nginx has no module stream")
    try:
        for version in ("1.4.1", "3.3.8"):
            slim_python(version)
    except NotInstalled as error:
        return report.absent(str(error))
    home = tempfile.mkdtemp(prefix="posthouse-proxies-")
    authority, certificate, key_file = certificates(home)
    both = pathlib.Path(home, "proxy.pem")
    both.write_text(pathlib.Path(certificate).read_text() + pathlib.Path(key_file).read_text())
    tls = [*EDGE, "--cert", certificate, "--key", key_file]
    try:
        with (
            Node(a.bin, auth="open", config=shown("node"), keep=a.keep, extra=tls) as node,
            started("haproxy", node, str(both)) as haproxy,
            started("nginx", node, str(both)) as nginx,
            concurrent.futures.ThreadPoolExecutor(20) as pool,
        ):
            key = node.create_tenant("acme")
            work = [one for proxy in (haproxy, nginx) for one in drive(report, a, node, proxy, authority, key, pool)]
            for one in work:
                one.result()
            broken = [line for line in node.log().splitlines() if "refused: connection" in line]
            report.check("no proxy broke HTTP in the node's eyes", not broken, broken[:1])
    finally:
        shutil.rmtree(home, ignore_errors=True)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
