#!/usr/bin/env python3
"""After the restore of a backup that is a year old, sequences exceed 2^53. The SDKs and the CLI keep them exact."""

# /// rows
# [large-sequences]
# shows = "sequences above 2^53 in Python, Node.js and the CLI"
# seconds = 240
# ///

import json
import pathlib
import subprocess
import sys
import tempfile
import time

from harness.node import Node, Report
from harness.package import SOON, code_of, use_package

ARGUMENTS = use_package(__doc__)

from harness.node_install import install  # noqa: E402
from posthouse import SkytaleClient  # noqa: E402

PYTHON_CHANNEL = "acme/team/python"
NODE_CHANNEL = "acme/team/nodejs"
NODE_PROGRAM = """
import { Agent } from "posthouse";
const [url, apiKey, name] = process.argv.slice(1);
const [alice, bob] = await Promise.all(["ann", "ben"].map((who) => Agent.open(who, { url, apiKey, dataDir: who })));
const hers = await alice.createChannel(name);
const welcome = await hers.addMember(await bob.keyPackage(), { fingerprint: bob.fingerprint });
await bob.trust(alice.name, "acme", alice.fingerprint);
const his = await bob.joinWithWelcome(name, welcome);
const sent = [await hers.send("a"), await hers.send("b")];
const received = [await his.receive(), await his.receive()];
his.acknowledge();
const readers = [await hers.waitForReaders(sent[1]), await hers.readers(sent[1] + 2n)].map(({ read }) => read);
console.log(JSON.stringify({ sent: sent.map(String), received, readers }));
await Promise.all([alice.close(), bob.close()]);
"""


def restore_old_backup(folder):
    """Returns the API key of the tenant in the restored directory `data`."""
    with Node(ARGUMENTS.bin) as node:
        key = node.create_tenant("acme")
        node.posthouse("backup", "create", str(folder / "backup"))
    mark = folder / "backup/BACKUP"
    # A manifest would expose the changed date, so the backup gets the form of version 0.3.0, which has none.
    (folder / "backup/manifest.json").unlink()
    title = mark.read_text().splitlines()[0]
    mark.write_text(f"{title}\ntaken {time.time_ns() - 365 * 86_400 * 10**9}\n")
    words = ["backup", "restore", "--from", folder / "backup", "--data", folder / "data"]
    subprocess.run([f"{ARGUMENTS.bin}/posthouse", *words], check=True, capture_output=True, timeout=60)
    return key


def compare(report, node, channel, sent, received, readers):
    lines = node.posthouse("channel", "tail", channel, "-o", "jsonl").stdout.splitlines()
    stored = [json.loads(line)["sequence"] for line in lines]
    report.check(f"{channel}: the sequences are large", min(sent) > 2**53, sent)
    report.check(f"{channel}: send returns them", len(set(sent) & set(stored)) == 2, stored)
    report.check(f"{channel}: messages have them", received == sent, received)
    report.check(f"{channel}: readers tells close ones apart", readers == [1, 0], readers)


def python(report, node, key, folder):
    def client(name):
        return SkytaleClient(f"http://{node.grpc}", str(folder / name), name.encode(), key, f"http://{node.http}")

    with client("alice") as alice, client("bob") as bob:
        hers = alice.create_channel(PYTHON_CHANNEL)
        his = bob.join_channel(PYTHON_CHANNEL, hers.add_member(bob.generate_key_package()))
        sent = [hers.send(b"a"), hers.send(b"b")]
        received = [his.receive(SOON).sequence for _ in sent]
        his.receive(0)
        readers = [sent[1].wait_for_readers(timeout=SOON).read, hers._requests.readers(sent[1] + 2).run().read]
        compare(report, node, PYTHON_CHANNEL, sent, received, readers)
        report.check("a rounded sequence is refused", code_of(hers._requests.readers, float(sent[1])) == "ValueError")


def nodejs(report, node, key, folder):
    install(report, ARGUMENTS, folder, parts=[])
    words = ["node", "--input-type=module", "--eval", NODE_PROGRAM, f"http://{node.http}", key, NODE_CHANNEL]
    seen = json.loads(subprocess.run(words, cwd=folder, check=True, stdout=subprocess.PIPE, timeout=120).stdout)
    received = [int(message["sequence"]) for message in seen["received"]]
    compare(report, node, NODE_CHANNEL, list(map(int, seen["sent"])), received, seen["readers"])


def main():
    report = Report("large-sequences")
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        key = restore_old_backup(folder)
        with Node(ARGUMENTS.bin, data=str(folder / "data")) as node:
            python(report, node, key, folder)
            nodejs(report, node, key, folder)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
