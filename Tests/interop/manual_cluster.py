#!/usr/bin/env python3
"""The commands of docs/operating/failures.md for a lost disk, a replaced machine and a cluster whose addresses change,
typed as they stand there: `systemctl` starts the node of the machine it is typed on."""

import argparse
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

from kit.node import ROOT, Report, _die_with_parent, arguments, poll

BLOCK = re.compile(r"^<!-- run: (disk|certificate|addresses) -->\n```bash\n(.*?)^```$", re.M | re.S)
NAMES = ("n1", "n2", "n3")


class Machines:
    """Three machines with a configuration each; their addresses are loopback's."""

    def __init__(self, programs: str) -> None:
        self.programs = pathlib.Path(programs).resolve()
        self.home = pathlib.Path(tempfile.mkdtemp(prefix="ph-manual-"))
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.type("n1", "posthouse tls init --dir cluster-ca --name prod")
        for number, name in enumerate(NAMES, 1):
            self.type("n1", f"posthouse tls issue --dir cluster-ca --node {name} --out certs-{name}")
            seeds = [] if name == "n1" else ["10.0.0.1:7000"]
            self.configure(name, f"10.0.0.{number}", seeds)

    def configure(self, name: str, address: str, seeds: list[str]) -> None:
        folder = self.home / name
        folder.mkdir(exist_ok=True)
        text = f"""
            data = "{folder}/data"
            node_name = "{name}"
            admin_socket = "{folder}/admin.sock"
            grpc = "127.0.0.1:0"
            http = "127.0.0.1:0"
            registry.listen = "off"
            disk.min_free = "64MiB"
            cluster.listen = "{address}:7000"
            cluster.cert_dir = "{self.home}/certs-{name}"
            cluster.seeds = {json.dumps(seeds)}
            cluster.profile = "local"
        """
        (folder / "posthouse.toml").write_text(re.sub(r"^ +", "", text, flags=re.M))

    def start(self, name: str) -> bool:
        folder = self.home / name
        config = folder / "posthouse.toml"
        # What the manual calls 10.0.0.1 is 127.0.0.1 here, and 10.1.0.1 is 127.1.0.1.
        config.write_text(re.sub(r"\b10\.([01])\.0\.", r"127.\1.0.", config.read_text()))
        with open(folder / "log", "ab") as log, open(folder / "out", "wb") as out:
            self.running[name] = subprocess.Popen(
                [self.programs / "posthoused", "--config", config], stdout=out, stderr=log, preexec_fn=_die_with_parent
            )
        return bool(poll(30, lambda: b"READY" in (folder / "out").read_bytes()))

    def stop(self, *names: str) -> None:
        for name in names:
            process = self.running.pop(name, None)
            if process:
                process.terminate()
                process.wait(30)

    def type(self, name: str, text: str) -> subprocess.CompletedProcess[str]:
        """Runs commands on a machine."""
        wanted = self.home / name / "wanted"
        text = text.replace("/etc/posthouse", str(self.home / name))
        text = f'systemctl() {{ echo "$*" > "{wanted}"; }}\n{text}'
        environment = {
            **os.environ,
            "PATH": f"{self.programs}:{os.environ['PATH']}",
            "POSTHOUSE_ADMIN_SOCKET": str(self.home / name / "admin.sock"),
            "NO_COLOR": "1",
        }
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", text],
            cwd=self.home,
            env=environment,
            capture_output=True,
            text=True,
            timeout=60,
        )
        if wanted.exists():
            wanted.unlink()
            self.start(name)
        return done

    def bad(self, name: str) -> list[str]:
        """What `check` finds bad, and its warnings that the metadata would not survive the next loss."""
        done = self.type(name, "posthouse check -o json || true")
        try:
            return [
                f"{row['check']}: {row['found']}"
                for row in json.loads(done.stdout)
                if row["result"] == "bad" or (row["check"], row["result"]) == ("metadata", "warning")
            ]
        except ValueError:
            return [done.stderr]

    def are_well(self) -> bool:
        return not any(self.bad(name) for name in NAMES)


def main() -> int:
    a: argparse.Namespace = arguments(__doc__ or "")
    report = Report("manual-cluster")
    commands = dict(BLOCK.findall((ROOT / "docs/operating/failures.md").read_text()))
    if not report.check("the manual has the commands", set(commands) == {"disk", "certificate", "addresses"}, commands):
        return report.finish()
    machines = Machines(a.bin)
    try:
        report.check("three nodes", all([machines.start(name) for name in NAMES]) and poll(60, machines.are_well, 0.2))

        def replace() -> None:
            done = machines.type("n3", commands["disk"])
            report.check("the manual's command for a lost disk", done.returncode == 0, done.stderr)
            found = {name: machines.bad(name) for name in NAMES}
            report.check("all is well again", poll(60, machines.are_well, 0.2), found)

        machines.stop("n2")
        shutil.rmtree(machines.home / "n2/data")
        machines.start("n2")
        filled = poll(60, machines.are_well, 0.2)
        report.check("a lost disk needs no command", filled, {name: machines.bad(name) for name in NAMES})
        replace()

        machines.stop("n2")
        shutil.rmtree(machines.home / "n2")
        shutil.rmtree(machines.home / "certs-n2")
        shown = json.loads(machines.type("n1", "posthouse node show n2 -o json").stdout)
        done = machines.type("n1", commands["certificate"].replace(" ID ", f" {shown['node_id']} "))
        report.check("a certificate with the old id", done.returncode == 0, done.stderr)
        machines.configure("n2", "10.0.0.9", ["10.0.0.1:7000"])
        machines.start("n2")
        replace()

        machines.stop(*NAMES)
        places = {"n1": "10.0.0.1", "n2": "10.0.0.9", "n3": "10.0.0.3"}
        for name in NAMES:
            machines.configure(name, places[name], [f"{places[other]}:7000" for other in NAMES if other != name])
            done = machines.type(name, commands["addresses"])
            report.check(f"the manual's commands for new addresses, on {name}", done.returncode == 0, done.stderr)
        moved = poll(30, machines.are_well, 0.2)
        report.check("all nodes find each other there", moved, {name: machines.bad(name) for name in NAMES})
        text = machines.type("n1", "posthouse node ls -o wide").stdout
        report.check("and know the new addresses", text.count("127.1.0.") == 3, text)
    finally:
        machines.stop(*NAMES)
        shutil.rmtree(machines.home, ignore_errors=True)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
