#!/usr/bin/env python3
"""An external etcd whose first address is a learner's, and which then runs out of space."""

# /// rows
# [etcd-external]
# shows = "an external etcd with a learner, and out of space"
# seconds = 180
# ///

import base64
import concurrent.futures
import contextlib
import json
import os
import shutil
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from typing import Any

import grpc
from harness import etcd
from harness.cluster import Cluster
from harness.node import Report, arguments
from harness.ports import free_port


class Learner(grpc.GenericRpcHandler):
    """Refuses calls as a learner of etcd 3.6 does."""

    def service(self, _: object) -> grpc.RpcMethodHandler:
        return grpc.stream_stream_rpc_method_handler(
            lambda _, call: call.abort(grpc.StatusCode.FAILED_PRECONDITION, "etcdserver: rpc not supported for learner")
        )


@contextlib.contextmanager
def learner() -> Iterator[str]:
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(4), handlers=[Learner()])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        server.stop(0)


@contextlib.contextmanager
def small_etcd(f: Cluster) -> Iterator[str]:
    client, peer = f"127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
    command = [
        "etcd",
        "--name=e",
        f"--data-dir={f.home}/etcd",
        f"--initial-cluster=e={peer}",
        "--quota-backend-bytes=4194304",
    ]
    command += [f"--listen-client-urls=http://{client}", f"--advertise-client-urls=http://{client}"]
    command += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL, env={"PATH": os.environ["PATH"]}) as process:
        try:
            yield client
        finally:
            process.kill()


def ask(etcd: str, method: str, **request: object) -> dict[str, Any]:
    """Calls etcd's JSON gateway; empty when the call fails."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with direct.open(f"http://{etcd}/v3/{method}", json.dumps(request).encode(), timeout=20) as answer:
            return json.load(answer)
    except OSError:
        return {}


def space(r: Report, f: Cluster, address: str) -> None:
    key, value = base64.b64encode(b"filler").decode(), base64.b64encode(bytes(500_000)).decode()
    f.expect("another client fills etcd", lambda: not ask(address, "kv/put", key=key, value=value))
    f.expect("check names the alarm", lambda: "NOSPACE" in etcd.finding(f, "n1")["found"], 15)
    r.check("and is bad", etcd.finding(f, "n1")["result"] == "bad" and f.run("n1", "check").returncode == 1)
    r.check("a metric counts it", "posthouse_cluster_etcd_alarms 1" in f.nodes["n1"].metrics())
    r.check("metadata show lists it", etcd.metadata(f, "n1")["alarms"] == ["NOSPACE"])
    # The remedy that check prints.
    ask(address, "kv/compaction", revision=ask(address, "maintenance/status")["header"]["revision"], physical=True)
    ask(address, "maintenance/defragment")
    for alarm in ask(address, "maintenance/alarm", action="GET")["alarms"]:
        ask(address, "maintenance/alarm", action="DEACTIVATE", **alarm)
    f.expect("compacted, defragmented and disarmed, etcd is ok", lambda: etcd.finding(f, "n1")["result"] == "ok")
    f.expect("and the ring changes", lambda: etcd.ring_changes(f, "n1"))


def main() -> int:
    a = arguments(__doc__)
    r = Report("external etcd")
    if not shutil.which("etcd"):
        return r.absent("no etcd")
    with Cluster(a, r, nodes=0) as f, learner() as first, small_etcd(f) as second:
        f.add("n1", f"cluster.metadata=etcd://{first},{second}")
        f.expect("the learner is skipped", lambda: etcd.finding(f, "n1")["found"] == "in an external etcd", 30)
        f.expect("the ring changes", lambda: etcd.ring_changes(f, "n1"))
        space(r, f, second)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
