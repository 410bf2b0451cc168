"""Machines for the manual's commands. Each is a set of namespaces with its own address, name, /etc, /run and /var/lib,
laid out as the Debian package leaves a machine. A host cannot reach the real machine's network or services."""

import contextlib
import os
import pathlib
import re
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass

from harness.network import ip
from harness.node import ROOT, poll

ADDRESSES = {f"n{number}": f"10.0.0.{number}" for number in range(1, 6)} | {"desk": "10.0.0.100"}
CONFIGURATION = "/etc/posthouse/posthouse.toml"
HOME = "/var/lib/operator"
STAND_INS = ("systemctl", "journalctl", "sudo", "sudoedit", "apt", "ssh", "scp")
ISOLATE = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
CONFIRMATION = re.compile(rb"Type (\S+) to go on: $")
# The arguments are the host's name and the repository. The working directory is the host's folder.
BOOT = """
hostname "$1"
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/etc/upper /run/etc/work /run/systemd/system
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work overlay /etc
cp "$2/ops/systemd/posthoused.service" "$2/ops/package/posthouse.toml" .
for folder in lib log backups; do
  mkdir $folder
  mount --bind $folder /var/$folder
done
ln -sf "$SITE/names" /etc/hosts
sed -i /^posthouse:/d /etc/passwd /etc/group
echo posthouse:x:64123:64123::/var/lib/posthouse:/usr/sbin/nologin >>/etc/passwd
echo posthouse:x:64123: >>/etc/group
rm -rf /etc/posthouse
mkdir -p "$HOME" /etc/posthouse /etc/systemd/system
if [ "$1" != desk ]; then
  install -d -m 700 -o posthouse -g posthouse /var/lib/posthouse /var/backups/posthouse
  install -m 640 -g posthouse posthouse.toml /etc/posthouse
  install -m 644 posthoused.service /etc/systemd/system
fi
echo up
exec sleep infinity
"""


class StepError(Exception):
    pass


def enter_own_machine() -> str:
    """Starts this test anew with a network and processes of its own. Returns the reason if that cannot be."""
    if os.environ.pop("POSTHOUSE_HOSTS", ""):
        os.umask(0o022)
        return ""
    if os.geteuid() != 0 or not all(map(shutil.which, ("ip", "unshare", "nsenter", "setpriv"))):
        return "needs root, ip and util-linux for namespaces"
    probe = [*ISOLATE, "mount", "-t", "overlay", "-o", "lowerdir=/etc:/var/log", "overlay", "/etc"]
    if subprocess.run(probe, capture_output=True).returncode:
        return "namespaces or overlay mounts are not allowed here"
    os.environ["POSTHOUSE_HOSTS"] = "1"
    # The shell is the first process: it reaps orphans, and all processes end with it.
    os.execvp("unshare", [*ISOLATE, "bash", "-c", '"$@"; exit', "init", sys.executable, "-u", *sys.argv])


@dataclass(frozen=True)
class Typed:
    status: int
    output: str
    errors: str


class Host:
    def __init__(self, site: "Site", name: str, address: str, version: str) -> None:
        self.name = name
        self.address = address
        self.folder = site.folder / "hosts" / name
        self.folder.mkdir(parents=True)
        (self.folder / "journal").touch()
        self.environment = {
            "PATH": f"{site.folder}/commands:/run/programs/bin:/usr/sbin:/usr/bin:/sbin:/bin",
            "HOME": HOME,
            "SITE": str(site.folder),
            "NO_COLOR": "1",
            "TERM": "dumb",
        }
        self.holder = subprocess.Popen(
            ["unshare", "--net", "--mount", "--uts", "bash", "-ec", BOOT, "boot", name, ROOT],
            cwd=self.folder,
            env=self.environment,
            stdout=subprocess.PIPE,
        )
        if self.holder.stdout.readline() != b"up\n":
            raise StepError(f"the host {name} does not boot")
        (self.folder / "holder").write_text(str(self.holder.pid))
        self.path("/run/programs").symlink_to(site.folder / "programs" / version)
        ip("link", "add", f"to-{name}", "type", "veth", "peer", "name", "eth0", "netns", str(self.holder.pid))
        ip("link", "set", f"to-{name}", "master", "hub", "up")
        self.run("echo 1 >/proc/sys/net/ipv4/conf/eth0/arp_notify; ip link set lo up")
        self.run(f"ip address add {address}/8 dev eth0; ip link set eth0 up")

    def path(self, name: str) -> pathlib.Path:
        """Returns the path at which the test sees a file of the host."""
        return pathlib.Path(f"/proc/{self.holder.pid}/root{os.path.join(HOME, name)}")

    def inside(self, *command: str) -> list[str]:
        return ["nsenter", "--target", str(self.holder.pid), "--net", "--mount", "--uts", "env", "-C", HOME, *command]

    def type(self, text: str, seconds: float = 240) -> Typed:
        """Types commands as root at a terminal, up to the first that fails, and confirms what they ask."""
        terminal, other = os.openpty()
        screen = b""
        deadline = time.monotonic() + seconds
        with tempfile.TemporaryFile("w+", errors="replace") as output:
            command = self.inside("bash", "-euo", "pipefail", "-c", text)
            shell = subprocess.Popen(
                command, env=self.environment, stdin=other, stdout=output, stderr=other, start_new_session=True
            )
            while True:
                has_ended = shell.poll() is not None
                if not has_ended and time.monotonic() > deadline:
                    os.killpg(shell.pid, signal.SIGKILL)
                if select.select([terminal], [], [], 0 if has_ended else 0.05)[0]:
                    screen += os.read(terminal, 65536)
                    if asked := CONFIRMATION.search(screen):
                        os.write(terminal, asked[1] + b"\n")
                elif has_ended:
                    break
            os.close(terminal)
            os.close(other)
            output.seek(0)
            return Typed(shell.returncode, output.read(), screen.decode(errors="replace"))

    def run(self, text: str) -> str:
        done = self.type(text)
        if done.status:
            raise StepError(
                f"on {self.name}, exit {done.status}: {done.errors[-700:]} AFTER {text} {done.output[-1500:]}"
            )
        return done.output

    def journal(self) -> str:
        return (self.folder / "journal").read_text(errors="replace")

    def processes(self) -> list[int]:
        own = os.readlink(f"/proc/{self.holder.pid}/ns/uts")
        found = []
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if os.readlink(process / "ns/uts") == own and int(process.name) != self.holder.pid:
                    found.append(int(process.name))
        return found

    def crash(self) -> None:
        """Kills the host's processes. The host keeps its files."""
        while pids := self.processes():
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            poll(10, lambda: not any(os.path.exists(f"/proc/{pid}") for pid in pids))


class Site:
    """Hosts on one bridge. `programs` has the folders of the version `current`, and of any other version."""

    def __init__(self, programs: dict[str, str]) -> None:
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="ph-site-", dir="/tmp"))
        self.folder.chmod(0o755)
        self.hosts: dict[str, Host] = {}
        for version, folder in programs.items():
            self._install(pathlib.Path(folder).resolve(), self.folder / "programs" / version)
        (self.folder / "commands").mkdir()
        script = shutil.copy(pathlib.Path(__file__).with_name("host_commands.sh"), self.folder)
        for name in STAND_INS:
            (self.folder / "commands" / name).symlink_to(script)
        self.publish_names()
        ip("link", "add", "hub", "up", "type", "bridge")

    @staticmethod
    def _install(built: pathlib.Path, prefix: pathlib.Path) -> None:
        """Copies the programs, because the service's user may be unable to read the checkout."""
        (prefix / "bin").mkdir(parents=True)
        for name in ("posthouse", "posthoused"):
            shutil.copy(built / name, prefix / "bin")
        if (built.parent / "lib/posthouse").exists():
            shutil.copytree(built.parent / "lib/posthouse", prefix / "lib/posthouse")

    def publish_names(self) -> None:
        addresses = ADDRESSES | {name: host.address for name, host in self.hosts.items()}
        lines = [f"{address} {name}.example.org {name}" for name, address in addresses.items()]
        lines += ["127.0.0.1 localhost", f"{addresses['n1']} relay.example.org eu1.example.org", ""]
        (self.folder / "names.new").write_text("\n".join(lines))
        (self.folder / "names.new").replace(self.folder / "names")

    def boot(self, name: str, address: str = "", version: str = "current") -> Host:
        self.hosts[name] = Host(self, name, address or ADDRESSES[name], version)
        self.publish_names()
        return self.hosts[name]

    def destroy(self, name: str) -> None:
        """Removes a machine with all its files. Its connections fall silent, as in a power cut."""
        host = self.hosts.pop(name)
        ip("link", "delete", f"to-{name}")
        host.crash()
        host.holder.kill()
        host.holder.communicate()
        shutil.rmtree(host.folder)

    def clear(self) -> None:
        for name in list(self.hosts):
            self.destroy(name)
