#!/usr/bin/env python3
"""HTTP/3 with other implementations, a change of address or MTU, Retry, and a node's reload, takeover and drain.
With --counts proof also packet loss, floods and 10,000 idle connections. Runs in a network namespace of its own."""

# /// rows
# [http3]
# shows = "HTTP/3 with aioquic, pyqwest, ngtcp2, Chromium; migration, Retry, takeover"
# programs = ["httpload"]
# seconds = 240
# full = 900
# ///

import base64
import contextlib
import hashlib
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

import pyqwest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from harness.browser import chromium
from harness.certificates import certificates
from harness.far_link import far_link
from harness.h3 import GRPC, ChannelServer, Client, Incoming, framed, udp_socket
from harness.node import Node, Report, Stubs, arguments, bearer, poll
from harness.p2p_lines import move_out

# All ports are free in the namespace.
QUIC, HTTPS, GRPC_TLS, FOREIGN = 4433, 8443, 5443, 4434
SERVICE = "/posthouse.v1.ChannelService/"
H3_NO_ERROR, H3_FRAME_UNEXPECTED, H3_EXCESSIVE_LOAD, H3_MESSAGE_ERROR = 0x100, 0x105, 0x107, 0x10E


@contextlib.contextmanager
def started(*words: object) -> Iterator[subprocess.Popen]:
    with subprocess.Popen(
        [str(word) for word in words], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def run(line: str) -> None:
    subprocess.run(line.split(), check=True, timeout=60)


def send_all(udp: socket.socket, datagrams: list[bytes]) -> int:
    return sum(udp.sendto(datagram, ("127.0.0.1", QUIC)) for datagram in datagrams)


def metric(node: Node, name: str) -> int:
    return int(float(re.search(rf"^posthouse_{name} (\S+)", node.metrics(), re.M).group(1)))


def result(load: subprocess.Popen) -> dict[str, float]:
    """Waits for `httpload relay`, which fails on a message that is lost, doubled or out of order."""
    lines = load.stdout.readlines()
    return json.loads(lines[-1]) if load.wait() == 0 else {"deliveries": 0, "p99": float("inf")}


class Scene:
    """The certificates, and the nodes and clients that use them."""

    def __init__(self, programs: str, folder: str) -> None:
        self.programs, self.folder = programs, pathlib.Path(folder)
        self.authority, self.certificate, self.key = certificates(folder)

    def node(self, *extra: str, auth: str = "open", data: str | None = None) -> Node:
        listeners = f"--quic 0.0.0.0:{QUIC} --http-tls 127.0.0.1:{HTTPS} --grpc-tls 0.0.0.0:{GRPC_TLS}".split()
        options = ["--cert", self.certificate, "--key", self.key, "--insecure", *extra]
        return Node(self.programs, auth=auth, data=data, extra=listeners + options)

    def client(self, protocol: str = "h3") -> Client:
        return Client(QUIC, self.authority, protocol)

    def load(
        self, command: str, port: int = QUIC, host: str = "127.0.0.1"
    ) -> contextlib.AbstractContextManager[subprocess.Popen]:
        version = "h2" if port == GRPC_TLS else "h3"
        return started(f"{self.programs}/httpload", version, f"{host}:{port}", self.authority, *command.split())

    def hello(self) -> list[bytes]:
        """Returns the datagrams with the ClientHello of a new connection."""
        client = self.client()
        client.udp.close()
        return [datagram for datagram, _ in client.quic.datagrams_to_send(time.monotonic())]


def follow(client: Client) -> Incoming:
    """Opens a Read that waits."""
    request = Stubs.channel()[0].ReadRequest(channel="acme/h3/quiet", follow=True)
    call = client.begin(SERVICE + "Read", framed(request.SerializeToString()), GRPC)
    assert client.until(lambda: call.fields) and not call.ended, call
    return call


def services(report: Report, scene: Scene, node: Node) -> None:
    key = dict(bearer(node.create_tenant("acme")))
    tokens = []
    for _ in range(8):
        with scene.client() as client:
            tokens.append(json.loads(client.ask("/v1/tokens", b"", key).body).get("token"))
    report.check("aioquic: the token API answers connections of any loop", all(tokens))
    pb, signed = Stubs.channel()[0], GRPC | dict(bearer(tokens[0]))
    with scene.client() as client:
        relays = json.loads(client.ask("/v1/relays", fields=key).body)["relays"]
        report.check("GET /v1/relays has the UDP address", relays[0]["quic"].endswith(f":{QUIC}"))
        payloads = [b"\xee" + os.urandom(size) for size in [*range(100), 200_000]]
        requests = [framed(pb.PublishRequest(channel="acme/h3/a", payload=one).SerializeToString()) for one in payloads]
        answer = client.ask(SERVICE + "Publish", b"".join(requests), signed)
        sequences = [pb.PublishResponse.FromString(one).sequence for one in answer.take_messages()]
        report.check("gRPC: publishes are acknowledged", sequences == list(range(1, 102)), answer.fields)
        client.quic.request_key_update()
        client.quic.change_connection_id()
        answer = client.ask(SERVICE + "Read", framed(pb.ReadRequest(channel="acme/h3/a").SerializeToString()), signed)
        read = [pb.ReadResponse.FromString(one).payload for one in answer.take_messages()]
        report.check(
            "and read back under new keys and another id", read == payloads and answer.fields["grpc-status"] == "0"
        )
        answer = client.ask(SERVICE + "Publish", requests[0], GRPC)
        report.check("a call without a token is UNAUTHENTICATED", answer.fields.get("grpc-status") == "16")
        answer = client.ask("/posthouse.v1.CatalogueService/Search", framed(b""), signed)
        report.check("gRPC: the catalogue is searched", answer.fields.get("grpc-status") == "0", answer.fields)
        report.check("GET /v1/skills", json.loads(client.ask("/v1/skills", fields=key).body)["skills"] == [])
        report.check("no session ticket, so no 0-RTT", not client.tickets)


def bad_input(report: Report, scene: Scene, node: Node) -> None:
    with scene.client() as client:
        answer = client.ask("/v1/tokens", bytes(3_000_000), {"content-length": "3000000"})
        report.check("a large body: 413", answer.fields.get(":status") == "413", answer.fields)
        answer = client.ask("/livez", fields={f"x{number}": "a" for number in range(120)})
        report.check("too many fields: 431", answer.fields.get(":status") == "431")
        answer = client.ask("/livez", fields={"connection": "close"})
        report.check("a malformed request resets its stream", answer.reset == H3_MESSAGE_ERROR)
        for size in range(1400):
            client.udp.sendto(os.urandom(size), ("127.0.0.1", QUIC))
        report.check("the connection outlives these and random datagrams", client.ask("/livez").body == b"ok\n")
        client.quic.send_stream_data(client.quic.get_next_available_stream_id(), b"\0\0")
        report.check("DATA before HEADERS closes it", client.closing() == H3_FRAME_UNEXPECTED)
    with scene.client("other") as client:
        report.check("another ALPN name gets TLS alert 120", client.closing() == 0x100 + 120)
    report.check("both are counted", metric(node, "protocol_errors_total") == metric(node, "tls_failures_total") == 1)


def other_clients(report: Report, scene: Scene, node: Node) -> None:
    document = node.get("/openapi.yaml")[1].encode()

    def fetch(version: pyqwest.HTTPVersion, port: int) -> pyqwest.FullResponse:
        with pyqwest.SyncHTTPTransport(
            tls_ca_cert=pathlib.Path(scene.authority).read_bytes(), http_version=version
        ) as way:
            return pyqwest.SyncClient(way).get(f"https://127.0.0.1:{port}/openapi.yaml")

    report.check("pyqwest", fetch(pyqwest.HTTPVersion.HTTP3, QUIC).content == document)
    told = {fetch(one, HTTPS).headers.get("alt-svc") for one in (pyqwest.HTTPVersion.HTTP1, pyqwest.HTTPVersion.HTTP2)}
    report.check("HTTP/1.1 and HTTP/2 carry Alt-Svc", told == {f'h3=":{QUIC}"; ma=3600'}, told)
    moves = "--change-local-addr=100ms --delay-stream=400ms"
    target = f"127.0.0.7 {QUIC} https://localhost/openapi.yaml"
    run(f"gtlsclient -q --exit-on-all-streams-close {moves} --download {scene.folder} {target}")
    report.check(
        "ngtcp2's client, migrating, at a second address", (scene.folder / "openapi.yaml").read_bytes() == document
    )
    key = x509.load_pem_x509_certificate(pathlib.Path(scene.certificate).read_bytes()).public_key()
    pin = base64.b64encode(hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest())
    # Chromium uses QUIC with a private authority only for origins that it is told.
    with chromium(
        f"--origin-to-force-quic-on=127.0.0.1:{QUIC}", f"--ignore-certificate-errors-spki-list={pin.decode()}"
    ) as browser:
        page = browser.new_page()
        status = page.goto(f"https://127.0.0.1:{QUIC}/console", timeout=90_000).status
        protocol = page.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol")
        report.check("Chromium loads the console", (status, protocol) == (200, "h3"))


def other_servers(report: Report, scene: Scene) -> None:
    text = os.urandom(1_500_000).hex()
    (scene.folder / "long.txt").write_text(text)

    def fetches() -> bool:
        with scene.load("get /long.txt", FOREIGN) as load:
            return load.stdout.read() == f"200\n{text}\n"

    with started(
        "/usr/sbin/gtlsserver", "-q", "-V", "-d", scene.folder, "127.0.0.1", FOREIGN, scene.key, scene.certificate
    ):
        report.check("our client gets 3 MB from ngtcp2's server, after a Retry", poll(20, fetches, 0.3))
    with (
        ChannelServer(scene.certificate, scene.key) as server,
        scene.load("relay 1 2 3000 16 100 60000", server.port) as load,
    ):
        report.check("our gRPC client with a server on aioquic", result(load)["deliveries"] == 200)


def address_change(report: Report, scene: Scene, node: Node) -> None:
    def leave_from(address: str) -> None:
        run(f"ip address replace {address} dev lo")
        run(f"ip route replace local 127.0.0.1 dev lo table local src {address}")

    leave_from("10.9.0.1")
    with scene.load("relay 1 1 200 16 10000 120000") as load:
        assert [load.stdout.readline(), load.stdout.readline()] == ["READY\n", "HALF\n"]
        load.send_signal(signal.SIGSTOP)
        leave_from("10.9.0.2")
        run("ip address del 10.9.0.1/32 dev lo")
        load.send_signal(signal.SIGCONT)
        done = result(load)
    run("ip route replace local 127.0.0.1 dev lo table local src 127.0.0.1")
    report.check("10,000 messages, once and in order, over a change of address", done["deliveries"] == 10_000, done)
    counts = metric(node, "quic_connections_total"), metric(node, "quic_migrations_total")
    report.check("publisher and reader moved without a handshake", counts == (2, 2), counts)


def black_hole(report: Report, scene: Scene, node: Node) -> None:
    # The filter must see single packets.
    run("ip link set lo gso_max_segs 1")
    run("nft add table ip mtu { chain arrivals { type filter hook input priority 0 ; } ; }")
    with scene.load("relay 1 1 16384 4 1000 120000") as load:
        assert [load.stdout.readline(), load.stdout.readline()] == ["READY\n", "HALF\n"]
        load.send_signal(signal.SIGSTOP)
        run("nft add rule ip mtu arrivals udp length > 1300 counter drop")
        load.send_signal(signal.SIGCONT)
        done = result(load)
    dropped = re.search(r"packets (\d+)", subprocess.check_output(["nft", "list", "ruleset"], text=True))
    run("nft delete table ip mtu")
    run("ip link set lo gso_max_segs 65535")
    report.check("long packets are found to fit the path", dropped and int(dropped[1]) > 0)
    report.check("messages go on when the path begins to drop long packets", done["deliveries"] == 1_000, done)


def unproved_addresses(report: Report, scene: Scene, node: Node) -> None:
    with udp_socket() as silent:
        sent, got = send_all(silent, scene.hello()), 0
        silent.settimeout(20)
        with contextlib.suppress(TimeoutError):
            while True:
                got += len(silent.recv(65536))
                silent.settimeout(1.5)
        report.check(
            "a silent address gets at most three times its bytes", 1200 <= got <= 3 * sent, f"{got} for {sent}"
        )

        def is_retried() -> bool:
            for _ in range(80):
                send_all(silent, scene.hello())
            with scene.client() as client:
                assert client.ask("/livez").body == b"ok\n"
                return client.quic._retry_count == 1

        report.check("among unfinished handshakes a client is served after a Retry", poll(30, is_retried))
    report.check("Retry packets are counted", metric(node, "quic_retries_total") > 0)


def reload(report: Report, scene: Scene, node: Node) -> None:
    def connects() -> bool:
        with scene.client() as client:
            return client.ask("/livez").body == b"ok\n"

    with scene.client() as old:
        follow(old)
        pathlib.Path(scene.key).write_text("no key")
        os.kill(node.pid, signal.SIGHUP)
        report.check(
            "a broken key leaves the certificate",
            poll(20, lambda: node.log().count("stays as it was") == 3) and connects(),
        )
        certificates(str(scene.folder))
        chain = pathlib.Path(scene.certificate)
        chain.write_text(pathlib.Path(scene.authority).read_text() + chain.read_text())
        run(f"openssl pkey -in {scene.key} -outform DER -out {scene.key}.der")
        os.replace(f"{scene.key}.der", scene.key)
        os.kill(node.pid, signal.SIGHUP)
        report.check("SIGHUP: new connections see the new chain (root first, key in DER)", poll(20, connects))
        report.check("and old ones go on", old.ask("/livez").body == b"ok\n")


def succession(report: Report, scene: Scene, node: Node) -> None:
    with contextlib.closing(scene.node("--takeover", data=node.data)) as heir:
        # The admin socket lies in the home folder.
        os.rmdir(heir.home)
        heir.home, heir.log_path = node.home, node.log_path
        with scene.client() as old:
            call = follow(old)
            heir.begin()
            report.check(
                "takeover: a stream ends with a status", old.until(lambda: "grpc-status" in call.fields), call.fields
            )
            with scene.client() as new:
                early = new.begin("/livez")
                new.step()
                report.check("its connection closes in order", old.closing() == H3_NO_ERROR)
                report.check("a client that connects meanwhile is served", new.until(lambda: early.body == b"ok\n"))
        heir.finish_start()
        with scene.load("relay 1 1 100 1 1000000000 60000") as load:
            load.stdout.readline()
            load.send_signal(signal.SIGSTOP)
            heir.kill9()
            heir.extra.remove("--takeover")
            heir.start()
            load.send_signal(signal.SIGCONT)
            report.check(
                "kill -9: the next process resets old connections before they time out", poll(20, load.poll) == 1
            )
        with scene.client() as client:
            call = follow(client)
            os.kill(heir.pid, signal.SIGTERM)
            ending = client.closing(), call.fields.get("grpc-status"), heir.process.wait(30)
            report.check("SIGTERM: UNAVAILABLE, an orderly close, exit 0", ending == (H3_NO_ERROR, "14", 0), ending)


def packet_loss(report: Report, scene: Scene) -> None:
    with scene.node(), far_link(0.02, 0.02) as far:
        with scene.load("relay 4 2 5000 32 250 300000", QUIC, far) as load:
            report.check(
                "40 ms, 2 % loss: 2,000 deliveries of 5 kB, once and in order", result(load)["deliveries"] == 2000
            )
        paced = "paced 10 1 200 1000 600 300000"
        with scene.load(paced, QUIC, far) as over_quic, scene.load(paced, GRPC_TLS, far) as over_tcp:
            ours, theirs = result(over_quic), result(over_tcp)
    report.check(
        "ten channels on a connection, 100 messages/s: all arrive", ours["deliveries"] == theirs["deliveries"] == 6000
    )
    report.check("their p99 is at most half of HTTP/2's", ours["p99"] <= theirs["p99"] / 2)
    report.number(f"p99 with loss {ours['p99'] / 1000:.0f} ms, over HTTP/2 {theirs['p99'] / 1000:.0f}")


def floods(report: Report, scene: Scene) -> None:
    traffic, hellos = "relay 10 2 1024 16 1000000000 4000", [scene.hello() for _ in range(4000)]
    with scene.node() as node, contextlib.ExitStack() as stack:
        with scene.load(traffic) as load:
            quiet = result(load)["p99"]
        senders = [stack.enter_context(udp_socket(f"127.0.1.{number}")) for number in range(1, 201)]
        with scene.load(traffic) as load:
            load.stdout.readline()
            began, sent = time.monotonic(), 0
            while load.poll() is None:
                while sent < (time.monotonic() - began) * 5000:
                    send_all(senders[sent % len(senders)], hellos[sent % len(hellos)])
                    sent += 1
                time.sleep(0.001)
            unanswered = result(load)["p99"]
        with scene.load(traffic) as load:
            load.stdout.readline()
            with scene.load("idle 10000"):
                complete = result(load)["p99"]
        count = metric(node, "quic_connections_total")
        report.number(f"p99 {quiet} us, {unanswered} under 5,000 ClientHellos/s, {complete} under {count} handshakes")
        report.check(
            "ClientHellos from 200 silent addresses: p99 at most doubles", unanswered <= 2 * quiet < float("inf")
        )
        report.check("complete handshakes: p99 at most doubles", complete <= 2 * quiet < float("inf"))
        with scene.client() as client:
            for _ in range(200):
                if client.close_code is None:
                    for _ in range(100):
                        client.begin("/livez", fields={"connection": "close"})
                    client.ask("/livez")
            report.check("a flood of resets closes its connection", client.close_code == H3_EXCESSIVE_LOAD)


def idle(report: Report, scene: Scene) -> None:
    each = {}
    for port in (GRPC_TLS, QUIC):
        with scene.node() as node:
            before = node.resident_bytes()
            with scene.load("idle 10000", port) as load:
                report.check(f"10,000 readers connect to port {port}", load.stdout.readline() == "READY\n")
                each[port] = (node.resident_bytes() - before) / 10_000 / 1024
    report.number(f"an idle reader {each[QUIC]:.0f} KiB, over HTTP/2 with TLS {each[GRPC_TLS]:.0f}")
    report.check("an idle connection takes at most twice the memory", each[QUIC] <= 2 * each[GRPC_TLS])


def clients(report: Report, scene: Scene) -> None:
    with scene.node(auth="required") as node:
        for part in (services, bad_input, other_clients):
            part(report, scene, node)


def life_cycle(report: Report, scene: Scene) -> None:
    with scene.node() as node:
        for part in (address_change, black_hole, unproved_addresses, reload, succession):
            part(report, scene, node)


def main() -> int:
    options, report = arguments(__doc__, only=""), Report("http3")
    if (status := move_out(report, others=False)) is not None:
        return status
    if not os.path.exists("/usr/sbin/gtlsserver"):
        return report.absent("ngtcp2-server is missing")
    for part in [clients, other_servers, life_cycle] + [packet_loss, floods, idle] * (options.counts == "proof"):
        if options.only in ("", part.__name__):
            with tempfile.TemporaryDirectory() as folder:
                part(report, Scene(options.bin, folder))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
