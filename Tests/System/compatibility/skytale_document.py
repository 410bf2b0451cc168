#!/usr/bin/env python3
"""The quickstart of skytale-sdk's own page runs on `posthouse` with only the import changed: over TLS with an API key,
twice on the same state, the agents' relay restarted in the middle, and a node dead that does not own the channel."""

# /// rows
# [document]
# shows = "the Skytale page's quickstart on posthouse: TLS, restarts, a dead node"
# seconds = 120
# ///

import argparse
import importlib.metadata
import json
import os
import pathlib
import subprocess
import sys

from harness.cluster import EMBEDDED, Cluster
from harness.node import ROOT, Report, arguments

CHANNEL = "myorg/team/general"
PAUSE = "# Send and receive"

# Runs the page's text in one process; between joining and sending it waits for a line.
RUNNER = """
import pathlib, sys
begin, end = pathlib.Path(sys.argv[1]).read_text().split(sys.argv[2])
exec(begin)
print("members", flush=True)
sys.stdin.readline()
exec(end)
print(msgs, flush=True)
alice.close()
bob.close()
"""


def quickstart() -> str:
    """The first Python example of the installed package's page, with another import."""
    page = importlib.metadata.metadata("skytale-sdk").get_payload()
    text = str(page).split("## Quickstart")[1].split("```python\n")[1].split("```")[0]
    assert text.count("from skytale_sdk import") == 1 and text.count(PAUSE) == 1, text
    return text.replace("from skytale_sdk import", "from posthouse import")


def run(report: Report, cluster: Cluster, relay: str, number: int, environment: dict[str, str]) -> None:
    text = pathlib.Path(cluster.home) / "quickstart.py"
    text.write_text(quickstart())
    agents = subprocess.Popen(
        [sys.executable, "-c", RUNNER, str(text), PAUSE],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=environment,
    )
    try:
        assert agents.stdin and agents.stdout
        said = []
        for line in agents.stdout:
            said.append(line.strip())
            if said[-1] == "members":
                break
        report.check(f"run {number}: Bob joins with Alice's token", said[-1:] == ["members"], said)
        cluster[relay].kill9()
        cluster[relay].start()
        out, errors = agents.communicate("\n", timeout=60)
        report.check(
            f"run {number}: Bob reads what Alice sends after the restart",
            out.strip() == "['Hello from Alice!']",
            out + errors[-600:],
        )
    finally:
        agents.kill()
        agents.wait()


def main() -> int:
    a: argparse.Namespace = arguments(__doc__)
    library = pathlib.Path(a.bin).resolve() / "libposthouse_agent.so"
    report = Report("the Skytale page's quickstart on posthouse")
    with Cluster(a, report, EMBEDDED, tls=True) as cluster:
        made = cluster.run("n1", "tenant", "create", "myorg", "-o", "json")
        # Invitations need the node that has the tenant's accounts.
        channel, accounts = (cluster.json("n1", "ring", "owner", name)["owner"] for name in (CHANNEL, "myorg"))
        dead = next(name for name in cluster.nodes if name not in (channel, accounts))
        relay = next(name for name in cluster.nodes if name not in (channel, dead))
        environment = {
            **os.environ,
            "PYTHONPATH": str(ROOT / "python"),
            "XDG_STATE_HOME": f"{cluster.home}/state",
            "SSL_CERT_FILE": cluster[relay].authority,
            "SKYTALE_RELAY": f"https://{cluster[relay].grpc_tls}",
            "SKYTALE_API_URL": cluster[relay].url,
            "SKYTALE_API_KEY": json.loads(made.stdout)["api_key"],
        }
        environment.setdefault("POSTHOUSE_AGENT_LIBRARY", str(library))
        cluster[dead].kill9()
        for number in (1, 2):
            run(report, cluster, relay, number, environment)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
