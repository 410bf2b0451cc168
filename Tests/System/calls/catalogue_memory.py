#!/usr/bin/env python3
"""One tenant lists more records and schemas than a node of 128 MiB can hold. The node stays within its limit, warns,
lists another tenant, reads large schemas from their queues, and lists the other records once there is space."""

# /// rows
# [catalogue-memory]
# shows = "one tenant's records and schemas do not fill a small node"
# seconds = 300
# ///

import json
import pathlib
import random
import sys
from concurrent.futures import ThreadPoolExecutor

from harness.catalogue_client import CatalogueClient
from harness.node import Node, Report, arguments, dial, poll

LIMIT_MIB = 128
# With its index, each counts as 69 kB. A tenant has space for about 365.
WORDY_SKILLS = 380
EXAMPLES = ["." * 2_000] * 14
SCHEMA_SKILLS = 24


def unique_words(number: int) -> str:
    """3 KiB of text with the most terms that a skill can have."""
    return "".join(map(chr, random.Random(number).sample(range(0x4E00, 0x9FFF), 1_024)))


def schema(number: int) -> bytes:
    return json.dumps({"title": str(number), "description": "x" * 120_000}).encode()


def metric(node: Node, name: str) -> float:
    return float(node.metrics().split(f"\nposthouse_catalogue_{name} ")[1].split()[0])


def anonymous_mib(node: Node) -> int:
    return int(pathlib.Path(f"/proc/{node.pid}/status").read_text().split("RssAnon:")[1].split()[0]) >> 10


def warns(node: Node) -> bool:
    return "such as acme/" in node.posthouse("check", check=False).stdout


def has_schemas(client: CatalogueClient) -> bool:
    return all(client.describe(f"bob/s{number}").schemas.input == schema(number) for number in range(SCHEMA_SKILLS))


def fill(report: Report, node: Node, acme: CatalogueClient, bob: CatalogueClient) -> None:
    def publish(number: int) -> None:
        acme.publish(f"acme/s{number}", description=unique_words(number), examples=EXAMPLES)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(publish, range(WORDY_SKILLS)))
        list(pool.map(lambda n: bob.publish(f"bob/s{n}", schema=schema(n)), range(SCHEMA_SKILLS)))
    is_listed = poll(60, lambda: metric(node, "skills") == WORDY_SKILLS + SCHEMA_SKILLS, 0.5)
    report.check("every skill is listed", is_listed, metric(node, "skills"))
    report.check("`check` names the tenant whose records do not fit", poll(10, lambda: warns(node), 0.5))
    last = f"acme/s{WORDY_SKILLS - 1}"
    report.check("its last skill has no record", not acme.describe(last).entry.HasField("signed"))
    report.check("and can be called", acme.may_call(last))
    report.check("another tenant has its records, and more schemas than the cache holds", has_schemas(bob))
    report.check("the node is within its limit", anonymous_mib(node) < LIMIT_MIB, f"{anonymous_mib(node)} MiB")

    with ThreadPoolExecutor(4) as pool:
        numbers = range(int(metric(node, "over_limit_skills")) + 3)
        list(pool.map(lambda n: node.posthouse("queue", "delete", f"acme/s{n}", "--yes"), numbers))
    report.check("deleting queues ends the warning", poll(60, lambda: not warns(node), 0.5))
    report.check("and lists the last record", acme.names(words=unique_words(WORDY_SKILLS - 1)[:20])[:1] == [last])


def main() -> int:
    a = arguments(__doc__)
    report = Report("catalogue-memory")
    settings = ["--set", f"memory.limit={LIMIT_MIB}MiB", "--set", "rate.streams=1000"]
    with Node(a.bin, keep=a.keep, extra=settings) as node:
        acme, bob = (node.token(node.create_tenant(name)) for name in ("acme", "bob"))
        with dial(node.grpc) as channel:
            fill(report, node, CatalogueClient(channel, acme), CatalogueClient(channel, bob))
        node.kill9()
        node.start()
        with dial(node.grpc) as channel:
            report.check("right after a restart, skills are described", has_schemas(CatalogueClient(channel, bob)))
        report.check("the node is still within its limit", anonymous_mib(node) < LIMIT_MIB, anonymous_mib(node))
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
