#!/usr/bin/env python3
"""Types the first commands of docs/operating/cluster.md on three empty hosts with the tarball and no systemd, and on
hosts that are laid out as by the Debian package, with a stand-in for systemctl."""

# /// rows
# [cluster-join]
# shows = "ten commands from the tarball to a call; the service"
# needs = ["root", "network", "module"]
# pages = true
# cores = 1
# seconds = 1200
# ///

import json
import re
import shutil
import subprocess
import sys

from harness.hosts import Site, enter_own_machine
from harness.node import ROOT, Report, arguments, poll

PAGE = (ROOT / "docs/operating/cluster.md").read_text()
BLOCKS = dict(re.findall(r"<!-- run: (\w+) -->\n```bash\n(.*?)```", PAGE, re.DOTALL))
TOKEN = re.compile(r"posthouse cluster join (\S+)")
CALL = "posthouse skill call shout again --credential-file shop.cred"


def pack(programs, site):
    tree = site.folder / "posthouse-test"
    subprocess.run([ROOT / "ops/package/stage", programs, tree, "/usr/local"], check=True)
    tarball = site.folder / "posthouse-0.0.0-linux-any.tar.gz"
    subprocess.run(["tar", "-C", site.folder, "-I", "gzip -1", "-cf", tarball, tree.name], check=True)
    shutil.rmtree(tree)
    return tarball


def boot_empty(site, name, tarball):
    host = site.boot(name)
    host.run(f"""
        rm -rf /etc/posthouse /etc/systemd/system/posthoused.service /run/systemd /var/lib/posthouse /run/programs
        mkdir /var/lib/local
        mount --bind /var/lib/local /usr/local
        ln -s {tarball} .""")
    host.environment["PATH"] += ":/usr/local/bin"
    return host


def from_the_tarball(report, site, programs):
    tarball = pack(programs, site)
    n1, n2, n3 = hosts = [boot_empty(site, name, tarball) for name in ("n1", "n2", "n3")]
    typed = []

    def follow(host, block, token=""):
        typed.extend(BLOCKS[block].splitlines())
        # Each block's terminal hangs up after it. The nodes must survive that, but the worker's user would stay.
        staying = "trap '' HUP\n" if block == "call" else ""
        return host.run(staying + BLOCKS[block].replace("TOKEN", token))

    for host in hosts:
        follow(host, "unpack")
    created = follow(n1, "create")
    tokens = TOKEN.findall(created)
    for host, token in zip((n2, n3), tokens, strict=True):
        follow(host, "join", token)
    report.check("the call is answered", follow(n3, "call").strip().endswith("HELLO"))
    is_short = len(typed) <= 10 and not re.search(r"[;|]|&&|\$\(", "".join(typed))
    report.check("that took at most ten commands", is_short, len(typed))
    shown = n3.run("posthouse credential show shop.cred")
    report.check("the credential names all nodes, with TLS", all(f"https://{h.address}:8443" in shown for h in hosts))
    n3.run("posthouse credential renew shop.cred --root acme.root --no-ca --offline --out bare.cred")
    refused = n3.type("posthouse skill call shout x --credential-file bare.cred --timeout 10s")
    report.check("without its CA, the call is refused", refused.status and "certificate" in refused.errors)
    n1.run("posthouse check --wait 200s")

    n1.run(BLOCKS["create"])
    n2.run(f"posthouse cluster join {tokens[0]}")
    pid = re.search(r"To stop it: kill (\d+)", created)[1]
    report.check("repeated commands leave the node running", int(pid) in n1.processes())
    n1.run(f"kill {pid}")
    report.check("the printed command stops the node", poll(120, lambda: not n1.processes()))
    advice = n1.type("posthouse status").output
    report.check("status names the command that starts it", "Next: posthoused --data /var/lib/posthouse\n" in advice)
    report.check("calls go on without the first node", n3.run(CALL).strip() == "AGAIN")
    n1.run("trap '' HUP; " + re.search(r"@reboot (.*)", created)[1] + " &")
    n2.run("posthouse check --wait 200s")
    members = {node["member"] for node in json.loads(n2.run("posthouse node ls -o json"))}
    report.check("the printed line for the boot starts it", members == {"self", "alive"}, members)
    holders = [h.name for h in hosts if h.type("grep -rqs phjoin1_ /var/lib/posthouse").status == 0]
    report.check("no log or file has a token", not holders, holders)


def as_the_service(report, site):
    n1, n2, n3 = hosts = [site.boot(name) for name in ("n1", "n2", "n3")]
    for host in hosts:
        host.run("systemctl start posthoused")
        poll(120, lambda host=host: "READY" in host.journal())
    n1.run("posthouse tenant create early")
    n3.run("posthouse tenant create other")
    tokens = TOKEN.findall(n1.run("posthouse cluster create --host n1.example.org"))
    n2.run(f"posthouse cluster join {tokens[0]}")
    report.check(
        "a running service joins, and the first one keeps its tenant", "early" in n2.run("posthouse tenant ls")
    )
    refused = n3.type(f"posthouse cluster join {tokens[1]}")
    is_intact = "other" in n3.run("systemctl is-active posthoused; posthouse tenant ls")
    report.check("a service with tenants is refused, and keeps them", refused.status == 6 and is_intact, refused.errors)
    n3.run("systemctl stop posthoused; find /var/lib/posthouse -mindepth 1 -delete")
    n3.run(f"posthouse cluster join {tokens[1]} --no-start")
    foreign = n3.run("find /var/lib/posthouse ! -user posthouse -o -perm /077")
    report.check("the files are the service user's alone", not foreign, foreign)
    started = json.loads(n3.run(f"posthouse cluster join {tokens[1]} -o json"))
    report.check("a stopped service is started", started["service"], started)
    report.check("and each is enabled", all(host.path("/run/posthoused.enabled").exists() for host in hosts))
    report.check("the call is answered", n1.run(BLOCKS["call"]).strip().endswith("HELLO"))


def main():
    a = arguments(__doc__, parts="tarball,service")
    report = Report("cluster-join")
    if why := enter_own_machine():
        return report.skip(why)
    site = Site({"current": a.bin})
    try:
        if "tarball" in a.parts:
            from_the_tarball(report, site, a.bin)
            site.clear()
        if "service" in a.parts:
            as_the_service(report, site)
    finally:
        site.clear()
        shutil.rmtree(site.folder)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
