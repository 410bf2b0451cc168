#!/usr/bin/env python3
"""The packaged service starts although root's commands have its directory open."""

# /// rows
# [start-beside-commands]
# shows = "no command keeps a node from starting"
# needs = ["root", "network"]
# cores = 1
# seconds = 600
# ///

import shutil
import sys

from harness.hosts import Host, Site, enter_own_machine
from harness.node import Report, arguments, poll

STARTS = 6
LOCK = "/var/lib/posthouse/LOCK"


def starts(host: Host) -> bool:
    before = host.journal().count("READY")
    host.run("systemctl start posthoused")
    poll(120, lambda: host.journal().count("READY") > before or host.type("systemctl is-active posthoused").status)
    is_ready = host.journal().count("READY") > before
    host.run("systemctl stop posthoused")
    return is_ready


def beside_commands(report: Report, host: Host) -> None:
    report.check("the node starts alone", starts(host))
    # This is the child of a command that never ends.
    host.run("trap '' HUP; setsid -f sh -c 'sleep 600 | posthoused --offline /var/lib/posthouse' >held 2>&1 </dev/null")
    report.check("a command has the directory", poll(60, lambda: "READY" in host.path("held").read_text()))
    status = host.type("posthouse status")
    report.check("a second command does not take it for the node", status.status == 5 and "Stopped" in status.output)
    report.check("the node starts all the same", starts(host), host.journal()[-300:])
    report.check("and the command says why it ends", "a node is starting" in host.path("held").read_text())

    host.run(
        "trap '' HUP; setsid -f sh -c 'until [ -e over ]; do posthouse check; done; rm over' >/dev/null 2>&1 </dev/null"
    )
    results = [poll(60, lambda: "offline" in host.path(LOCK).read_text()) and starts(host) for _ in range(STARTS)]
    report.check(f"it starts {STARTS} times beside a probe", all(results), "" if all(results) else host.journal())
    host.run("touch over; while [ -e over ]; do sleep 0.1; done; posthouse tenant create acme")
    host.run("posthouse backup create /var/lib/first-backup")
    report.check("root's commands leave no file of root", not host.run("find /var/lib/posthouse -user root"))


def main() -> int:
    a = arguments(__doc__)
    report = Report("start-beside-commands")
    if why := enter_own_machine():
        return report.skip(why)
    site = Site({"current": a.bin})
    try:
        beside_commands(report, site.boot("n1"))
    finally:
        site.clear()
        shutil.rmtree(site.folder)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
