#!/usr/bin/env python3
"""The ways of docs/operating/install.md, with the programs of --bin. Each part is a word of --parts:

prefix     make install and uninstall, the man pages, bad input
deb        the package's contents; with --counts proof also lintian
service    a bare Debian 12 with systemd: install, two agents, remove, next version, purge (--counts proof; root)

--base FOLDER reuses a root made by debootstrap --variant=minbase."""

# /// rows
# [packages]
# shows = "make install, the Debian package; the service in a bare Debian"
# needs = ["network"]
# pages = true
# seconds = 600
# full = 1800
# ///

import argparse
import contextlib
import functools
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

from harness.debian import Machine, run
from harness.node import ROOT, Report, arguments, poll
from harness.roots import bare_debian
from harness.shells import SHELLS, Shell, prepare_home

APT = "apt-get -y --no-install-recommends"
CONFIG = "/etc/posthouse/posthouse.toml"
TWO_AGENTS = ROOT / "examples/compatibility/skytale_two_agents.py"
# The agents of that example return to their channel.
RETURNING_AGENTS = """
from posthouse import SkytaleChannelManager
alice, bob = SkytaleChannelManager(identity="alice"), SkytaleChannelManager(identity="bob")
for agent in alice, bob:
    agent.create("acme/examples/two")
bob.send("acme/examples/two", "Hello again")
print("alice reads:", alice.receive("acme/examples/two"))
"""


class Fixture:
    """The packages and the Debian root that the parts share, each made at its first use."""

    def __init__(self, a: argparse.Namespace, home: pathlib.Path) -> None:
        self.a, self.home = a, home
        self.programs = pathlib.Path(a.bin).resolve()
        self.version = run(self.programs / "posthouse", "version", "-o", "name").stdout.strip()

    def package(self, suffix: str = "") -> pathlib.Path:
        folder = self.home / f"deb{suffix}"
        if not folder.exists():
            variables = [f"DEB_VERSION={self.version}{suffix}"] if suffix else []
            if suffix or self.a.counts == "ci":
                variables.append("DPKG_DEB_COMPRESSOR_TYPE=none")
            run("env", *variables, ROOT / "ops/package/deb", self.programs, folder)
        return next(folder.glob("*.deb"))

    @functools.cached_property
    def base(self) -> pathlib.Path:
        return pathlib.Path(self.a.base or bare_debian("bookworm"))

    def make(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return run("make", "-C", ROOT, f"BIN={self.programs}", *words, check=check)

    def agents(self, pid: int | None, key: str, *program: object) -> str:
        """Runs agents of the Python package in the network namespace of a process."""
        variables = [
            f"HOME={self.home}/agents-{pid}",
            f"PYTHONPATH={ROOT}/python",
            f"POSTHOUSE_AGENT_LIBRARY={self.programs}/libposthouse_agent.so",
            f"SKYTALE_API_KEY={key}",
        ]
        return run("nsenter", "--net", "--target", pid, "env", "-i", *variables, sys.executable, *program).stdout


def expect(report: Report, claim: str, text: str, *parts: str) -> None:
    missing = [part for part in parts if part not in text]
    report.check(claim, not missing, f"{missing} not in: {text[-800:]}" if missing else "")


def manual_block(name: str) -> str:
    """Returns the commands of docs/operating/install.md that are marked `run: NAME`, without sudo."""
    page = (ROOT / "docs/operating/install.md").read_text()
    return re.findall(rf"<!-- run: {name} -->\n```bash\n(.*?)```", page, re.S)[0].replace("sudo ", "")


def check_autoload(report: Report, tree: pathlib.Path, home: pathlib.Path) -> None:
    environment = prepare_home(home, tree / "bin") | {"XDG_DATA_DIRS": f"{tree}/share"}
    for name, load in {
        "bash": ". /usr/share/bash-completion/bash_completion",
        "zsh": "bindkey -e; fpath+=$XDG_DATA_DIRS/zsh/site-functions; autoload compinit; compinit -uD",
        "fish": "fish_default_key_bindings; set fish_complete_path $XDG_DATA_DIRS/fish/vendor_completions.d",
    }.items():
        with contextlib.closing(Shell(SHELLS[name][0], home, environment)) as shell:
            shell.enter(f"{load}; record loaded")
            report.check(
                f"{name} loads the installed script at the first Tab", shell.complete("posthouse ten") == "tenant"
            )


def test_prefix(report: Report, f: Fixture) -> None:
    place = [f"DESTDIR={f.home}/with blank", "PREFIX=/opt/ph/"]
    tree = f.home / "with blank/opt/ph"
    (tree / "lib/posthouse").mkdir(parents=True)
    for name, text in {
        "other": "",
        "posthouse/old.so": "",
        "posthouse/installed-files": "lib/posthouse/old.so\n",
    }.items():
        (tree / "lib" / name).write_text(text)
    f.make("install", *place)
    report.check("files of an earlier installation go", not (tree / "lib/posthouse/old.so").exists())
    unit = (tree / "lib/systemd/system/posthoused.service").read_text()
    expect(report, "the unit names PREFIX without DESTDIR", unit, "ExecStart=/opt/ph/bin/posthoused ")
    for name in ("posthouse", "posthoused", "agentanycastd"):
        loaded = re.findall(r"=> (.*) \(", run("ldd", tree / "bin" / name).stdout)
        foreign = [path for path in loaded if not path.startswith(str(tree)) and "-linux-gnu/" not in path]
        report.check(f"{name} loads nothing from the toolchain", loaded and not foreign, " ".join(foreign))
    for command in ("posthouse", "posthoused", "agentanycastd", "posthouse channel tail", "posthouse skill serve"):
        name, *words = command.split()
        page = run("man", "--warnings", "-Eascii", "-M", tree / "share/man", "-".join([name, *words[:1]])).stdout
        topic = ["all"] if command == "posthouse" else words
        rows = re.findall(r"^  (?!-h,)(.*)", run(tree / "bin" / name, *topic, "--help").stdout, re.M)
        wanted = ["".join(row.replace("`", "").split()) for row in rows]
        expect(report, f"the man page has every row of {command} --help", "".join(page.split()), "SYNOPSIS", *wanted)
    check_autoload(report, tree, f.home)
    f.make("install", "SYSTEM_TLS=1", *place)
    bundled = {path.name.partition(".")[0] for path in (tree / "lib/posthouse").iterdir()}
    report.check(
        "SYSTEM_TLS leaves TLS to the system", bundled & {"librocksdb", "libssl", "libnettle"} == {"librocksdb"}
    )
    f.make("uninstall", *place)
    left = [file.name for file in tree.rglob("*") if file.is_file()]
    report.check("uninstall leaves other files only", left == ["other"], left)
    for words, message in [
        (["uninstall", *place], "nothing is installed"),
        (["install", place[0], "PREFIX=relative"], "absolute path"),
        (["install", *place, f"BIN={f.home}"], "run 'make build' first"),
        (["deb", "DEB_VERSION=next one"], "DEB_VERSION must be"),
    ]:
        done = f.make(*words, check=False)
        expect(report, f"make {words[0]} refuses: {message}", done.stdout if done.returncode else "", message)


def check_foreign_link(report: Report, program: pathlib.Path, data: pathlib.Path) -> None:
    (data / "db").mkdir(parents=True)
    target = data.with_name("file of root")
    target.write_text("kept")
    (data / ".direct").symlink_to(target)
    os.lchown(data / ".direct", 10001, 10001)
    done = run(program, "tenant", "ls", "--data", data, check=False)
    report.check("root follows no link of the service's user", done.returncode == 4 and target.read_text() == "kept")


def check_linked_data(report: Report, root: pathlib.Path) -> None:
    for folder in ("var/lib/dpkg", "disk/db"):
        (root / folder).mkdir(parents=True)
    (root / "var/lib/posthouse").symlink_to(root / "disk")
    variables = [f"DPKG_ROOT={root}", f"DPKG_ADMINDIR={root}/var/lib/dpkg"]
    said = run("env", *variables, "sh", ROOT / "ops/package/debian/postrm", "purge").stdout
    report.check("purge keeps data behind a link", "a link to" in said and (root / "var/lib/posthouse/db").is_dir())


def test_deb(report: Report, f: Fixture) -> None:
    package = f.package()
    architecture = run("dpkg", "--print-architecture").stdout.strip()
    report.check("the package's name", package.name == f"posthouse_{f.version}_{architecture}.deb", package.name)
    libraries = set(re.findall(r"\S*lib[^\s,]*", run("dpkg-deb", "-f", package, "Depends").stdout))
    report.check(
        "it depends on the base libraries alone", libraries == {"libc6", "libgcc-s1", "libstdc++6", "zlib1g"}, libraries
    )
    expect(report, "the configuration is a conffile", run("dpkg-deb", "-I", package, "conffiles").stdout, CONFIG)
    decision = next((ROOT / "docs/decisions").glob("0008-*.md")).read_text()
    paths = [" ." + path for path in re.findall(r"`(/(?:usr|lib)/[^`]+)`", decision)]
    expect(
        report, "it has the documented paths", run("dpkg-deb", "-c", package).stdout, " ./usr/bin/posthoused", *paths
    )
    run(f.programs / "posthoused", "--check", "--config", ROOT / "ops/package/posthouse.toml")
    check_linked_data(report, f.home / "linked")
    if os.geteuid() == 0:
        check_foreign_link(report, f.programs / "posthouse", f.home / "foreign")
    else:
        report.skip_part("another user's link (needs root)")
    if f.a.counts == "proof":
        done = run("lintian", "--allow-root", "--fail-on", "error,warning", package, check=False)
        report.check("lintian has no error or warning", done.returncode == 0, done.stdout)
        report.number(f"package {package.stat().st_size / 1e6:.1f} MB")


def check_serving(report: Report, m: Machine, claim: str) -> None:
    good = poll(60, lambda: m.succeeds("posthouse status --admin-socket /run/posthouse/admin.sock"), 0.5)
    report.check(claim, good, "" if good else m.output("journalctl -u posthoused -n 20"))


def check_operation(report: Report, m: Machine) -> None:
    expect(report, "the node has its own user", m.output("ps -C posthoused -o user:20="), "posthouse")
    other = "runuser -u nobody -- posthouse tenant ls"
    expect(report, "other users are told to use sudo", m.shell(other, check=False).stdout, "use sudo")
    report.check(
        "loopback makes no operator", m.shell(f"{other} --address 127.0.0.1:5000", check=False).returncode == 4
    )
    m.shell("systemctl reload posthoused; posthouse backup create /var/backups/posthouse/first")
    m.shell("posthouse backup restore --from /var/backups/posthouse/first --data /root/copy")
    expect(report, "a backup opens beside the service", m.output("posthouse tenant ls --data /root/copy"), "acme")
    m.shell("systemctl stop posthoused; posthouse tenant create offline; systemctl start posthoused")
    check_serving(report, m, "the service starts after root has opened its database")
    m.shell("systemctl stop posthoused; systemctl enable --now posthoused.socket; systemctl start posthoused")
    check_serving(report, m, "the socket unit fits the configuration")


def check_purge(report: Report, m: Machine) -> None:
    said = m.output(f"mkdir /etc/posthouse/tls; touch /etc/posthouse/tls/privkey.pem; {APT} purge posthouse")
    print("\n".join(re.findall(r"^posthouse: .*", said, re.M)))
    expect(report, "purge says what it deletes", said, "deleting /var/lib/posthouse (", f"configuration {CONFIG}")
    expect(report, "purge says what it keeps", said, "keeping /etc/posthouse/tls", "keeping /var/backups/posthouse")
    left = m.output("find /etc /usr /var/lib /var/backups -name '*posthouse*' | sort; ls /etc/posthouse").split()
    report.check("and does so", left == ["/etc/posthouse", "/var/backups/posthouse", "tls"], left)


def test_service(report: Report, f: Fixture) -> None:
    m = Machine(f.home / "machine")
    run("cp", "-a", f.base, m.root)
    shutil.copy(f.package(), m.root / "root")
    for number in (1, 2):
        shutil.copy(f.package(f"+next{number}"), m.root / f"root/next{number}.deb")
    (m.root / "etc/apt/apt.conf.d/90test").write_text('APT::Get::Assume-Yes "1";\nAPT::Install-Recommends "0";\n')
    m.prepare(f"apt-get update; {APT} install systemd; {APT} install --download-only /root/posthouse_*.deb")
    report.check("the root has no Swift", not list(m.root.rglob("libswift*")))
    with m:
        key = re.findall(r"sk_live_\w+", m.output(manual_block("package")))[0]
        check_serving(report, m, "apt install starts a node")
        expect(report, "two agents talk", f.agents(m.pid, key, TWO_AGENTS), "['Hello Bob']")
        check_operation(report, m)
        tail = "posthouse channel tail acme/examples/two --hex -o jsonl"
        messages = m.output(tail)
        m.shell(f"sed -i '1i node_name = \"edited\"' {CONFIG}; {APT} remove posthouse")
        running = m.succeeds("systemctl is-active posthoused.service posthoused.socket")
        report.check("remove stops both units", not running and not (m.root / "usr/bin/posthoused").exists())
        report.check("remove keeps the data", (m.root / "var/lib/posthouse/db").is_dir())
        m.shell(f"{APT} install ./next1.deb")
        check_serving(report, m, "the next version starts")
        report.check("with its socket unit", m.succeeds("systemctl is-active posthoused.socket"))
        report.check("with the same messages", messages and m.output(tail) == messages)
        expect(report, "with the edited configuration", m.output("posthouse status"), "edited")
        before = m.output("pidof posthoused")
        m.shell(f"{APT} install ./next2.deb")
        check_serving(report, m, "the node serves after an upgrade in place")
        report.check("as a new process", m.output("pidof posthoused") != before)
        expect(
            report, "the agents go on with their key", f.agents(m.pid, key, "-c", RETURNING_AGENTS), "['Hello again']"
        )
        check_purge(report, m)
        f.make("install", f"DESTDIR={m.root}")
        m.shell("userdel posthouse\n" + manual_block("service"))
        check_serving(report, m, "make install and the manual's steps give a service too")


PARTS = {"prefix": test_prefix, "deb": test_deb, "service": test_service}
IN_A_ROOT = {"service"}


def main() -> int:
    a = arguments(__doc__, parts="", base="")
    report = Report("packages")
    chosen = a.parts.split(",") if a.parts else [part for part in PARTS if a.counts == "proof" or part not in IN_A_ROOT]
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are {', '.join(PARTS)}")
    with tempfile.TemporaryDirectory(prefix="posthouse-packages-") as home:
        fixture = Fixture(a, pathlib.Path(home))
        for part in chosen:
            if part in IN_A_ROOT and os.geteuid() != 0:
                report.skip_part(f"{part} (needs root)")
            else:
                PARTS[part](report, fixture)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
