#!/usr/bin/env python3
"""libp2p over WebTransport, with kubo in both directions and with Chromium: connections, identify, ping, streams, a
restart, and the rotation of certificates.
Needs the programs `agentanycastd` and `p2ppeer` in --bin. Everything runs in a network namespace of its own: nothing
here can reach another machine."""

# /// rows
# [p2p-webtransport]
# shows = "WebTransport with kubo and Chromium; certificates rotate"
# programs = ["p2ppeer"]
# needs = ["network"]
# seconds = 180
# ///

import base64
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import threading
from http.server import HTTPServer, SimpleHTTPRequestHandler

import grpc
from agentanycast._generated.agentanycast.v1 import node_service_pb2 as calls
from google.protobuf.message import Message
from harness.anycast import Daemon, method
from harness.browser import chromium
from harness.node import Report, arguments, poll
from harness.p2p_kubo import Kubo
from harness.p2p_lines import Peer, move_out

PING = "/ipfs/ping/1.0.0"
INBOUND, OUTBOUND = 1, 2
# The time for which one certificate is shown: 14 days less two hours.
PERIOD = 14 * 86400 - 7200

# Sets the wall clock back while a file exists. libfaketime cannot step the clock of a program with several threads.
CLOCK = """
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t id, struct timespec *now) {
  int result = syscall(SYS_clock_gettime, id, now);
  if (id == CLOCK_REALTIME && access(PAST, F_OK) == 0) now->tv_sec -= PERIOD;
  return result;
}
"""

# Opens a session, sends the first message of Noise, and returns the length of the second.
BROWSER = """async ([url, hashes]) => {
  const serverCertificateHashes = hashes.map((hash) => ({algorithm: "sha-256", value: new Uint8Array(hash)}));
  try {
    const session = new WebTransport(url, {serverCertificateHashes});
    await session.ready;
    const stream = await session.createBidirectionalStream();
    await stream.writable.getWriter().write(new Uint8Array([0, 32, ...crypto.getRandomValues(new Uint8Array(32))]));
    const {value} = await stream.readable.getReader().read();
    session.close();
    return value[0] * 256 + value[1];
  } catch (error) {
    return String(error);
  }
}"""


def start(programs: str, port: int, **settings: str) -> Daemon:
    listen = f"/ip4/127.0.0.1/udp/{port}/quic-v1"
    return Daemon(programs, {"ENABLE_WEBTRANSPORT": "true", "LISTEN_ADDRS": listen, **settings})


def call(daemon: Daemon, name: str, **fields: object) -> Message:
    with grpc.insecure_channel(daemon.calls) as channel:
        return method(channel, name)(getattr(calls, name + "Request")(**fields), timeout=30, wait_for_ready=True)


def web_address(daemon: Daemon) -> str:
    found = [one for one in call(daemon, "GetNodeInfo").node_info.listen_addresses if "/webtransport" in one]
    return found[0].partition("/p2p/")[0] + "/p2p/" + daemon.id


def hashes(address: str) -> list[str]:
    return re.findall(r"/certhash/(u[\w-]+)", address)


def pings(kubo: Kubo, peer: str) -> int:
    return sum(bool(line.get("Success") and line.get("Time")) for line in kubo.call("ping", peer, count=2))


def kubo_dials(report: Report, kubo: Kubo, daemon: Daemon) -> None:
    address = web_address(daemon)
    got = kubo.call("swarm/connect", address)
    seen = kubo.connections(daemon.id)
    report.check(
        "kubo connects over WebTransport",
        [("/webtransport" in one["Addr"], one["Direction"]) for one in seen] == [(True, OUTBOUND)],
        (got, seen),
    )
    said = kubo.call("id", daemon.id)[0]
    report.check(
        "kubo identifies the daemon",
        "agentanycastd/" in said["AgentVersion"] and PING in said["Protocols"] and address in said["Addresses"],
        said["AgentVersion"],
    )
    report.check("the daemon answers kubo's pings", (count := pings(kubo, daemon.id)) == 2, count)
    kubo.forget(daemon.id)
    report.check("the daemon sees kubo leave", poll(5, lambda: not call(daemon, "ListPeers").peers))


def daemon_dials(report: Report, kubo: Kubo, daemon: Daemon) -> None:
    call(daemon, "ConnectPeer", peer_id=kubo.id, addresses=[kubo.address])
    seen = poll(5, lambda: kubo.connections(daemon.id)) or []
    report.check(
        "the daemon connects over WebTransport",
        [("/webtransport" in one["Addr"], one["Direction"]) for one in seen] == [(True, INBOUND)],
        seen,
    )
    report.check("kubo pings over that connection", (count := pings(kubo, daemon.id)) == 2, count)
    kubo.forget(daemon.id)


def we_dial(report: Report, kubo: Kubo, ours: Peer) -> None:
    said = ours.call("connect " + kubo.address)
    report.check("we identify kubo", said.startswith(f"ok {kubo.id} kubo/") and "/webtransport" in said, said[:90])
    report.check("kubo answers our ping", (got := ours.call("ping " + kubo.address)) == "ok", got)
    got = ours.call("ping " + kubo.address.replace(kubo.id, ours.id))
    report.check("kubo is not taken for another peer", got.startswith("error peer"), got)
    foreign = "u" + base64.urlsafe_b64encode(b"\x12\x20" + os.urandom(32)).decode().rstrip("=")
    current, following = hashes(kubo.address)
    got = ours.call("ping " + kubo.address.replace(current, foreign))
    report.check("a certificate that the address does not name is refused", "matches no certhash" in got, got)
    got = ours.call("ping " + kubo.address.replace(following, foreign))
    report.check("so is a hash that the peer does not confirm", "does not confirm" in got, got)


def browser_dials(report: Report, daemon: Daemon, port: int) -> None:
    digests = [list(base64.urlsafe_b64decode(one[1:] + "==")[2:]) for one in hashes(web_address(daemon))]
    url = f"https://127.0.0.1:{port}/.well-known/libp2p-webtransport?type=noise"

    class Empty(SimpleHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_error(404)

        def log_message(self, *_: object) -> None:
            pass

    # WebTransport is offered to secure contexts only, such as a page from loopback.
    with HTTPServer(("127.0.0.1", 0), Empty) as pages, chromium() as browser:
        threading.Thread(target=pages.serve_forever, daemon=True).start()
        page = browser.new_page()
        page.goto(f"http://127.0.0.1:{pages.server_port}/")
        got = page.evaluate(BROWSER, [url, digests])
        report.check("Chromium accepts the certificate, and gets an answer to Noise", got in range(200, 1000), got)
        got = page.evaluate(BROWSER, [url.replace("libp2p-", "other-"), digests])
        report.check("another path has no session", "WebTransportError" in str(got), got)
        pages.shutdown()


def rotation(report: Report, programs: str, kubo: Kubo, ours: Peer) -> None:
    """The daemon's clock steps one period into the past, and then back to the present."""
    with tempfile.TemporaryDirectory() as folder:
        past, library = pathlib.Path(folder, "past"), f"{folder}/clock.so"
        compiler = ["gcc", "-shared", "-fPIC", f'-DPAST="{past}"', f"-DPERIOD={PERIOD}", "-o", library, "-xc", "-"]
        subprocess.run(compiler, input=CLOCK, text=True, check=True)
        daemon = start(programs, 0)
        daemon.kill()
        daemon.environment["LD_PRELOAD"] = library
        daemon.start()
        present = web_address(daemon)
        past.touch()
        # A handshake makes the daemon look at its clock.
        got = ours.call("ping " + present)
        report.check("a certificate of another period is refused", got.startswith("error the peer's certificate"), got)
        old = web_address(daemon)
        past.unlink()
        got = kubo.call("swarm/connect", old)
        report.check("an address of the previous period still connects", kubo.connections(daemon.id), got)
        new = web_address(daemon)
        report.check(
            "the address has dropped the old hash and gained the next",
            new == present and hashes(new)[0] == hashes(old)[1] and hashes(new)[1] not in hashes(old),
            new,
        )
        report.check("kubo learns the new address", poll(5, lambda: new in kubo.call("id", daemon.id)[0]["Addresses"]))
        daemon.end()


def main() -> int:
    a = arguments(__doc__)
    report = Report("libp2p over WebTransport")
    if (status := move_out(report, installer="ops/dev/kubo")) is not None:
        return status
    kubo, ours = Kubo(), Peer(pathlib.Path(a.bin) / "p2ppeer")
    daemon = start(a.bin, 4001)
    kubo_dials(report, kubo, daemon)
    daemon_dials(report, kubo, daemon)
    we_dial(report, kubo, ours)
    before = web_address(daemon)
    got = ours.call(f"ping /ip4/127.0.0.1/udp/4001/quic-v1/p2p/{daemon.id}")
    report.check("QUIC shares the port", got == "ok" and "/udp/4001/" in before, got)
    daemon.kill()
    daemon.start()
    report.check("a restarted daemon has the same address", web_address(daemon) == before, before)
    echo = ours.call("listen /ip4/127.0.0.1/udp/0/quic-v1/webtransport").removeprefix("ok ")
    other = Peer(pathlib.Path(a.bin) / "p2ppeer")
    report.check("3,000,000 bytes there and back", (got := other.call(f"echo {echo} 3000000")) == "ok 3000000", got)
    browser_dials(report, daemon, 4001)
    rotation(report, a.bin, kubo, ours)
    for one in (daemon, ours, other, kubo):
        one.end()
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
