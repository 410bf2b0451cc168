#!/usr/bin/env python3
"""Damaged bytes in tables that hold accounts, beside those of deleted ones. Each time a whole node starts on a copy: it
knows every key, or says unavailable, or refuses to start and names the file; never is a good key unknown, never
does a deleted one come back. 14 places (ci), 400 (proof)."""

# /// rows
# [damage]
# shows = "damaged accounts are named, never forgotten"
# seconds = 180
# full = 900
# ///

import os
import pathlib
import re
import shutil
import sys
import tempfile

from harness.admin import Admin
from harness.node import Node, Report, arguments

TENANTS = 60
FILE = re.compile(r"\b\d+\.sst is damaged")


def fill(programs: str, data: str) -> tuple[list[str], list[str]]:
    """Keys that are good, and keys of deleted tenants. What is deleted is in older tables than what is not."""
    node = Node(programs, data=data)
    try:
        node.start()
        with Admin(node) as admin:
            gone = [admin.create(f"old{n}") for n in range(TENANTS)]
        node.terminate()
        node.start()
        with Admin(node) as admin:
            good = [admin.create(f"keep{n}") for n in range(TENANTS)]
            for n in range(TENANTS):
                admin.delete(f"old{n}")
        if node.terminate() != 0:
            raise RuntimeError("the node did not end cleanly")
    finally:
        node.close()
    return good, gone


def copy(source: str, target: str, damaged: str, at: int) -> None:
    """Tables never change: all but the damaged one are linked. `at` below 0: it is not damaged yet."""
    shutil.rmtree(target, ignore_errors=True)

    def link(one: str, other: str) -> None:
        if one.endswith(".sst") and os.path.basename(one) != damaged:
            os.link(one, other)
        else:
            shutil.copy2(one, other)

    skipped = shutil.ignore_patterns("LOCK", "*.sock")
    shutil.copytree(source, target, copy_function=link, ignore=skipped)
    if at < 0:
        return
    with open(os.path.join(target, "db", damaged), "r+b") as file:
        file.seek(at)
        file.write(b"\x55\xaa\x55")


def try_one(programs: str, data: str, good: list[str], gone: list[str]) -> tuple[str, str]:
    """(outcome, '') or ('', what is wrong)."""
    node = Node(programs, data=data)
    try:
        try:
            node.start(30)
        except RuntimeError as error:
            status = node.process.wait(10) if node.process else None
            if status is None or status < 0:
                return "", f"ended with {status}: {error}"
            if not FILE.search(node.log()) or "backup" not in node.log():
                return "", f"names no file, or no cure: {node.log()[-300:]}"
            return "refused by name", ""
        answers = {node.call("POST", "/v1/tokens", {}, key=key)[0] for key in good}
        if not all(status // 100 == 2 or status in (500, 503) for status in answers):
            return "", f"good keys are answered with {sorted(answers)}"
        back = {node.call("POST", "/v1/tokens", {}, key=key)[0] for key in gone[::10]}
        if any(status // 100 == 2 for status in back):
            return "", "a deleted tenant's key is good again"
        return "served right" if max(answers) < 300 else "unavailable", ""
    finally:
        node.close()


def verified(programs: str, data: str, table: str) -> list[str]:
    """What `channel verify` says of a table that is damaged under a running node."""
    node = Node(programs, data=data)
    try:
        node.start()
        path = os.path.join(data, "db", table)
        with open(path, "r+b") as file:
            file.seek(os.path.getsize(path) // 2)
            file.write(b"\x55\xaa\x55")
        with Admin(node) as admin:
            stream = admin.service.VerifyChannels(admin.messages.VerifyChannelsRequest(), timeout=30)
            return [f"{finding.file}: {finding.problem}" for part in stream for finding in part.findings]
    finally:
        node.close()


def main() -> int:
    a = arguments(__doc__, places=0)
    places = a.places or (400 if a.counts == "proof" else 14)
    report = Report("damage")
    base = tempfile.mkdtemp(prefix="posthouse-damage-")
    try:
        data = os.path.join(base, "data")
        good, gone = fill(a.bin, data)
        tables = [table for table in sorted(pathlib.Path(data, "db").glob("*.sst")) if b"keep17" in table.read_bytes()]
        report.check("the accounts are in a table", tables)
        wrong: list[str] = []
        outcomes: dict[str, int] = {}
        for place in range(places):
            table = tables[place % len(tables)]
            at = int(table.stat().st_size * (place + 0.5) / places)
            copy(data, os.path.join(base, "copy"), table.name, at)
            outcome, what = try_one(a.bin, os.path.join(base, "copy"), good, gone)
            if what:
                wrong.append(f"byte {at} of {table.name}: {what}")
            else:
                outcomes[outcome] = outcomes.get(outcome, 0) + 1
        report.number(", ".join(f"{count} {what}" for what, count in sorted(outcomes.items())))
        report.check("no good key is unknown, no deleted one is back", not wrong, "; ".join(wrong[:3]))
        name = tables[-1].name
        copy(data, os.path.join(base, "copy"), name, -1)
        said = verified(a.bin, os.path.join(base, "copy"), name)
        named = [text for text in said if name in text and "tokens" in text and "backup" in text]
        report.check("verify names file, table and cure", len(said) == 1 and named, said)
        report.check("damage was noticed", outcomes.get("refused by name", 0) > 0, outcomes)
    finally:
        shutil.rmtree(base, ignore_errors=True)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
