#!/usr/bin/env python3
"""A real kube-apiserver as the issuer: the manual's commands, then an agent without an API key that goes on over
renewals, an outage of the issuer and a rotation of its key."""

# /// rows
# [issuer-kubernetes]
# shows = "a service account of a real kube-apiserver signs in"
# needs = ["network"]
# pages = true
# seconds = 600
# ///

import os
import pathlib
import sys
import time

from harness import kubernetes
from harness.issuer import AUDIENCE
from harness.node import Node, Report
from harness.package import SOON, use_package
from harness.sign_in import exchange, manual, type_at

ARGUMENTS = use_package(__doc__)

from posthouse import BlockingAgent  # noqa: E402

TOKEN_SECONDS = 8


def streams_opened(node):
    return next(line for line in node.metrics().splitlines() if line.startswith("posthouse_streams_opened_total"))


def run(report, server, node):
    key, url = node.create_tenant("acme"), f"http://{node.http}"
    ((_, commands),) = manual("issuers.md")
    tools = {"PATH": f"{kubernetes.PROGRAMS}:{os.environ['PATH']}", "KUBECONFIG": str(server.kubeconfig)}
    done = type_at(node, commands, node.home, HOME=node.home, **tools)
    report.check("the manual's commands", "The token is accepted" in done.stdout + done.stderr, done.stderr)

    server.allow_anonymous_discovery()
    rule = ["--audience", AUDIENCE, "--claim", "sub=system:serviceaccount:prod:*"]
    rule += ["--agent", "{/kubernetes.io/serviceaccount/name}", "--authority", server.ca]
    node.posthouse("issuer", "add", "acme", server.issuer, *rule)
    file = pathlib.Path(node.home, "token")
    file.write_text(first := server.service_account_token("prod", "writer", AUDIENCE))
    os.environ.update(POSTHOUSE_TENANT="acme", POSTHOUSE_TOKEN_FILE=str(file))
    with (
        BlockingAgent("writer", url, data_dir=f"{node.home}/writer") as writer,
        BlockingAgent("reader", url, key, data_dir=f"{node.home}/reader") as reader,
    ):
        channel = writer.create_channel("acme/team/room")
        joined = reader.join_channel(channel.name, channel.invite_verified())

        def talk(what, seconds):
            end, sent, read = time.monotonic() + seconds, [], []
            while time.monotonic() < end:
                sent.append(f"{what} {len(sent)}".encode())
                channel.send(sent[-1], SOON)
                read.append(joined.receive(SOON))
            report.check(f"messages arrive {what}", sent == read)

        talk("without an API key", 3)
        opened = streams_opened(node)
        server.stop()
        talk("over renewals while the issuer is down", TOKEN_SECONDS + 1)
        server.restart(signing_key=server.new_key("ES256"))
        file.write_text(server.service_account_token("prod", "writer", AUDIENCE))
        talk("with a token under the issuer's new key", TOKEN_SECONDS + 1)
        report.check("no stream was opened again", streams_opened(node) == opened, streams_opened(node))
    for words, token in [
        ("no key", first),
        ("audience", server.service_account_token("prod", "writer", "vault")),
        ("no rule matches", server.service_account_token("test", "writer", AUDIENCE)),
    ]:
        report.check(f"refused: {words}", words in exchange(node, token)[1])


def main():
    report = Report("issuer-kubernetes")
    if not kubernetes.install():
        return report.absent("kube-apiserver is missing (ops/dev/kubernetes)")
    with kubernetes.ApiServer() as server:
        extra = ["--issuer-allow", server.url, "--set", f"token.ttl={TOKEN_SECONDS}s"]
        with Node(ARGUMENTS.bin, extra=extra) as node:
            run(report, server, node)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
