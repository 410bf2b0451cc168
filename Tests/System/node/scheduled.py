#!/usr/bin/env python3
"""One node under a scheduler: probes, public addresses, certificates that change, fsGroup, and cgroup limits."""

# /// rows
# [scheduled]
# shows = "probes, public addresses, changed certificates, fsGroup, cgroup limits"
# tier = "ci"
# seconds = 120
# ///

import json
import os
import pathlib
import socket
import ssl
import subprocess
import sys
import tempfile

from harness.certificates import certificates
from harness.node import Node, Report, arguments, poll
from harness.pod import get


def settings(*pairs: str) -> list[str]:
    return [word for pair in pairs for word in ("--set", pair)]


def probes(report: Report, programs: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        extra = settings(f"probes.listen=127.0.0.1:{port}", "disk.min_free=1000000GiB", "admin_loopback=token")
        with Node(programs, extra=extra, listeners={"probes.listen": listener}) as node:
            wanted = {"/livez": 200, "/startupz": 200, "/readyz": 503, "/readyz/reads": 200}
            wanted |= {"/metrics": 404, "/v1/relays": 404, "/console": 404}
            poll(10, lambda: node.get("/readyz")[0] == 503)
            found = {path: get("127.0.0.1", port, path)[0] for path in wanted}
            report.check(
                "on a full disk only /readyz fails; the port serves nothing but probes", found == wanted, found
            )


def public(report: Report, programs: str) -> None:
    with Node(programs, extra=settings("node_name=n7", "public.grpc={node}.example.org:443")) as node:
        (relay,) = node.get("/v1/relays", node.create_tenant("acme"))[1]["relays"]
        listed = relay["grpc"], relay["http"]
        report.check("/v1/relays has the public address", listed == ("n7.example.org:443", node.http), listed)


def files(report: Report, programs: str) -> None:
    with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
        (_, old, old_key), (_, new, new_key) = certificates(first), certificates(second)
        before, after = (pathlib.Path(path).read_text() for path in (old, new))
        with Node(programs, extra=["--grpc-tls", "127.0.0.1:0", "--cert", old, "--key", old_key]) as node:
            place = "127.0.0.1", int(node.grpc_tls.rpartition(":")[2])
            pathlib.Path(old).write_text(after)
            is_refused = poll(15, lambda: "stays as it was" in node.log())
            report.check("a certificate waits for its key", is_refused and ssl.get_server_certificate(place) == before)
            os.replace(new_key, old_key)
            report.check("then it is served", poll(15, lambda: ssl.get_server_certificate(place) == after, 0.2))
            key = node.create_tenant("acme")
            node.kill9()
            subprocess.run(["chmod", "-R", "g+rwX", node.data], check=True)
            report.check("the node starts on files that are open to its group", node.start().token(key))


class Limited(Node):
    """Sees, in a mount namespace of its own, the files of a control group with half a processor and 512 MiB."""

    def command(self) -> list[str]:
        script = "mount -t tmpfs limits /sys/fs/cgroup; cd /sys/fs/cgroup"
        script += '; echo 50000 100000 >cpu.max; echo 536870912 >memory.max; exec "$@"'
        return ["unshare", "--mount", "sh", "-ec", script, "sh", *super().command()]


def limits(report: Report, programs: str) -> None:
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode != 0:
        return report.skip_part("limits (needs root)")
    for given, wanted in ((), [1, 64 << 20, 64 << 20]), (("loops=2", "tail.shard_bytes=1GiB"), [2, 64 << 20, 1 << 30]):
        with Limited(programs, extra=settings(*given)) as node:
            poll(10, lambda: '"serving"' in node.log())
            lines = [json.loads(line) for line in node.log().splitlines() if "control group" in line]
            found = [line[name] for line in lines for name in ("loops", "cache_bytes", "tail_bytes_per_loop")]
            report.check(f"loops and caches follow the limits, and the settings {given}", found == wanted, found)


def main() -> int:
    a, report = arguments(__doc__), Report("scheduled")
    for part in (limits, files, probes, public):
        part(report, a.bin)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
