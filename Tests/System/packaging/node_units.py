#!/usr/bin/env python3
"""After `cluster create` and after `cluster join`, an enabled unit starts the same node. The hosts have no package,
and a stand-in for systemctl; the real systemd-analyze verifies each unit."""

# /// rows
# [node-units]
# shows = "the nodes of cluster create and join return after a reboot"
# needs = ["root", "network"]
# cores = 1
# seconds = 900
# ///

import json
import shlex
import shutil
import sys

from harness.hosts import Host, Site, enter_own_machine
from harness.node import ROOT, Report, arguments, poll

SYSTEM_UNITS = "/etc/systemd/system"
ODD_DATA = "/var/lib/link/my 100% $data"
USER_HOME = "/var/lib/ann"
AS_USER = f"setpriv --reuid posthouse --regid posthouse --init-groups env -C {USER_HOME} HOME={USER_HOME} "


def boot_empty(site: Site, name: str) -> Host:
    host = site.boot(name)
    host.run(f"""
        rm -rf /etc/posthouse {SYSTEM_UNITS}/posthoused.service /var/lib/posthouse
        install -d -o posthouse -g posthouse {USER_HOME}
        install -D {ROOT}/Tests/System/harness/unit_manager.py /run/manager/systemctl
        ln -s systemctl /run/manager/loginctl""")
    host.environment["PATH"] = "/run/manager:" + host.environment["PATH"]
    return host


def units(host: Host) -> list[str]:
    return host.run(f"find {SYSTEM_UNITS} -name 'posthoused*'").split()


def verify(report: Report, host: Host, path: str) -> None:
    done = host.type(f"systemd-analyze verify {path}")
    said = [line for line in (done.output + done.errors).splitlines() if "posthoused" in line]
    report.check(f"systemd accepts the unit of {host.name}", done.status == 0 and not said, done.errors or "")


def identities(host: Host) -> dict[str, str]:
    """Returns the ids of the nodes that are up, by their names."""
    nodes = json.loads(host.type("posthouse node ls -o json").output or "[]")
    return {node["name"]: node["node_id"] for node in nodes if node["member"] in ("self", "alive")}


def reboot(report: Report, site: Site) -> None:
    """Root has the usual directory on n1, and one with an odd name on n2. On n3, another user joins."""
    n1, n2, n3 = hosts = [boot_empty(site, name) for name in ("n1", "n2", "n3")]
    n2.run("mkdir /var/lib/volume; ln -s volume /var/lib/link")
    odd = f"--data {shlex.quote(ODD_DATA)}"
    create = "posthouse cluster create --host 10.0.0.1 -o json"
    first = json.loads(n1.run(f"POSTHOUSE_LOOPS=3 POSTHOUSE_ADMIN_TOKEN=unrelated {create}"))
    second = json.loads(n2.run(f"posthouse cluster join {first['tokens'][0]} {odd} -o json"))
    third = json.loads(n3.run(f"{AS_USER} posthouse cluster join {first['tokens'][1]} -o json"))
    report.check("each node is a service", all(one["service"] for one in (first, second, third)))
    report.check("the usual directory has the usual unit", first["unit"] == "posthoused.service" != second["unit"])
    verify(report, n1, f"{SYSTEM_UNITS}/{first['unit']}")
    verify(report, n2, f"{SYSTEM_UNITS}/{second['unit']}")
    verify(report, n3, f"{USER_HOME}/.config/systemd/user/{third['unit']}")
    report.check("other variables are not stored", n1.type(f"grep -rq unrelated {SYSTEM_UNITS}").status == 1)
    report.check("a repeated command leaves the node running", json.loads(n1.run(create))["pid"] == first["pid"])
    again = json.loads(n2.run(f"posthouse cluster join {first['tokens'][0]} {odd} -o json"))
    report.check("and finds its unit, also behind a link", again["unit"] == second["unit"])
    n1.run("posthouse tenant create acme; posthouse check --wait 200s")
    before = identities(n1)

    for host in hosts:
        host.crash()
    for host, command in zip(hosts, ("systemctl boot",) * 2 + (f"{AS_USER} systemctl --user boot",), strict=True):
        host.run(command)
    n1.run("posthouse check --wait 200s")
    report.check("after a reboot, the same three nodes are up", len(before) == 3 and identities(n1) == before, before)
    report.check("with their tenant", "acme" in n2.run(f"posthouse tenant ls {odd}"))
    report.check("and the settings of the variables", json.loads(n1.run("posthouse status -o json"))["loops"] == 3)

    n1.run("systemctl disable --now posthoused; systemctl boot")
    report.check("the printed command stops the node for good", poll(60, lambda: not n1.processes()))
    n1.run(create)
    report.check("the repeated command enables it again", any(".wants/" in path for path in units(n1)))


def without_a_unit(report: Report, site: Site) -> None:
    host = boot_empty(site, "n1")
    create = "posthouse cluster create --host 10.0.0.1"

    def leaves_none(what: str, command: str, words: str) -> None:
        said = host.run(command)
        report.check(f"{what} leaves no unit", words in said and not units(host), said if units(host) else "")

    leaves_none("--no-start", f"{create} --no-start", "Start the node")
    leaves_none("SYSTEMD_OFFLINE=1", f"SYSTEMD_OFFLINE=1 {create}", "in the background")
    leaves_none("a node that runs otherwise", create, "stop it and repeat")
    host.crash()
    leaves_none("a temporary directory", f"{create} --data /run/trial", "in the background")
    host.crash()
    leaves_none("a failed start", f"echo restart >/run/refused; {create}", "cannot run as a service")
    report.check("and the node runs all the same", host.type("posthouse status").status == 0)
    host.crash()
    said = host.run(f"echo enable >/run/refused; {create}")
    report.check("a unit that cannot be enabled is reported", "will not start at boot" in said)
    host.crash()
    done = host.type(f"echo enable-linger >/run/refused; {AS_USER} {create} -o json")
    report.check(
        "a user who may not linger gets a node that outlives the session, and a warning",
        done.status == 0 and not json.loads(done.output)["service"] and "cannot run as a service" in done.errors,
        done.errors,
    )


def main() -> int:
    parts = {"reboot": reboot, "without": without_a_unit}
    a = arguments(__doc__, parts=",".join(parts))
    report = Report("node-units")
    if not shutil.which("systemd-analyze"):
        return report.absent("systemd-analyze")
    if why := enter_own_machine():
        return report.skip(why)
    site = Site({"current": a.bin})
    try:
        for part in a.parts.split(","):
            parts[part](report, site)
            site.clear()
    finally:
        site.clear()
        shutil.rmtree(site.folder)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
