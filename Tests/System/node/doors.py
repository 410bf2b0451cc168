#!/usr/bin/env python3
"""Nobody is turned away for a small reason, and whoever is turned away hears why: credentials with any blanks on every
port that reads one, and messages over the limit on every wire, told to the client, in the log and in the metrics."""

# /// rows
# [doors]
# shows = "credentials with any blanks; what is too large hears code and limit on every wire"
# tier = "ci"
# seconds = 60
# http3 = true
# ///

import http.client
import re
import sys

import grpc
from harness.node import Node, Report, Stubs, arguments, dial, poll

LIMIT = 4 << 20
STREAMS = ["dataplane.proto.v1.DataPlaneService/OpenChannel", "posthouse.v1.ChannelService/Publish"]
UNARY = ["posthouse.v1.ChannelService/Read", "posthouse.v1.AdminService/ListTenants"]
REGISTRY = ["agentanycast.v1.RegistryService/RegisterSkills", "agentanycast.v1.FederationService/SyncRegistrations"]
BLANKS = ["Bearer ", "bearer  ", "BEARER\t", "Bearer \t "]


def ended(address: str, path: str, message: bytes, authorization: str = "") -> tuple[str, str]:
    """Status and text with which a call of one message ends."""
    metadata = (("authorization", authorization),) if authorization else ()
    with dial(address) as channel:
        try:
            call = channel.stream_stream("/" + path)(iter([message]), metadata=metadata, timeout=10)
            for _ in call:
                pass
            return "OK", ""
        except grpc.RpcError as error:
            return error.code().name, error.details()


def status_of(node: Node, path: str, authorization: str) -> int:
    connection = http.client.HTTPConnection(node.http, timeout=10)
    try:
        connection.request("GET", path, headers={"Authorization": authorization})
        return connection.getresponse().status
    finally:
        connection.close()


def skytale_publish(size: int) -> bytes:
    """A publish of so many bytes."""
    message = Stubs.dataplane()[0].Message()
    name = message.publish.header.destination.str_name
    name.str_component_0, name.str_component_1, name.str_component_2 = "globex", "team", "general"
    message.publish.session.session_message_type = 1
    message.publish.msg.app_payload.blob = bytes(size)
    message.publish.msg.app_payload.blob = bytes(size - (message.ByteSize() - size))
    return message.SerializeToString()


def credentials(report: Report, node: Node) -> None:
    key = node.create_tenant("acme")
    token = node.token(key)
    admin = node.posthouse("admin", "token", "--ttl", "1h", "-o", "name").stdout.strip()
    for blanks in BLANKS:
        got = {
            "HTTP API": status_of(node, "/v1/account", blanks + key),
            "metrics": status_of(node, "/metrics", blanks + admin),
        }
        wanted: dict[str, int | str] = {"HTTP API": 200, "metrics": 200}
        # grpcio sends no tabs.
        if "\t" not in blanks:
            got |= {
                "stream": ended(node.grpc, STREAMS[0], b"", blanks + token)[0],
                "admin service": ended(node.grpc, UNARY[1], b"", blanks + admin)[0],
            }
            wanted |= {"stream": "OK", "admin service": "OK"}
        report.check(f"{blanks!r} and a credential are taken everywhere", got == wanted, got)


def too_large(report: Report, node: Node) -> None:
    token = f"Bearer {node.token(node.create_tenant('globex'))}"
    count, size = 0, LIMIT + 1
    wires = [(node.grpc, path) for path in STREAMS + UNARY[:1]] + [(node.registry, path) for path in REGISTRY]
    wires.append(("unix:" + node.admin, UNARY[1]))
    for address, path in wires:
        status, text = ended(address, path, bytes(size), "" if path in REGISTRY else token)
        named = text.startswith("too_large: ") and str(size) in text and str(LIMIT) in text
        report.check(f"{path} names code and limit", status == "RESOURCE_EXHAUSTED" and named, f"{status} {text}")
        count += 1
    status, text = ended(node.grpc, STREAMS[0], skytale_publish(LIMIT), token)
    report.check("a publish that would be over it as it goes on names both, too", text.startswith("too_large: "), text)
    count += 1
    status, answer = node.call("POST", "/v1/tokens", body={"scope": "x" * (1 << 20)}, key="none")
    report.check(
        "so does the HTTP API", status == 413 and answer["code"] == "too_large" and "1048576" in answer["error"]
    )
    told = poll(5, lambda: node.log().count("too_large: ") >= count + 1)
    report.check("the log tells of each", told, f"{node.log().count('too_large: ')} of {count + 1}")
    metric = re.search(r"^posthouse_too_large_total (\d+)", node.metrics(), re.M)
    report.check("and a metric counts them", metric and int(metric.group(1)) == count + 1, metric and metric.group(0))


def main() -> int:
    a = arguments(__doc__)
    report = Report("doors")
    with Node(a.bin, keep=a.keep, extra=["--registry", "127.0.0.1:0"]) as node:
        credentials(report, node)
        too_large(report, node)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
