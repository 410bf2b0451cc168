"""A bare Debian 12 root, booted with its own systemd and a network of loopback only. Needs root."""

import pathlib
import subprocess

from harness.node import poll

PATH = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def run(*words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
    """Runs a command with stderr merged into stdout."""
    command = [str(word) for word in words]
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900
    )
    if check and done.returncode != 0:
        raise RuntimeError(f"{' '.join(command)}: exit {done.returncode}: {done.stdout[-2000:]}")
    return done


def descendant(pid: int, name: str) -> int | None:
    """Finds a process by name among the descendants of `pid`."""
    for row in run("ps", "--ppid", pid, "-o", "pid=,comm=", check=False).stdout.splitlines():
        child, command = row.split(maxsplit=1)
        if found := int(child) if command == name else descendant(int(child), name):
            return found
    return None


class Machine:
    """Boots the root for the duration of a `with` block."""

    def __init__(self, root: pathlib.Path) -> None:
        self.root = root
        self.nspawn = ["systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--link-journal=no", f"-D{root}"]
        self.pid: int | None = None

    def prepare(self, script: str) -> None:
        """Runs a script before the boot, with the host's network for apt."""
        run(*self.nspawn, "--pipe", "-EDEBIAN_FRONTEND=noninteractive", "sh", "-ec", script)

    def __enter__(self) -> "Machine":
        log = self.root.with_suffix(".log")
        with log.open("w") as console:
            command = [*self.nspawn, "--boot", "--private-network", "--console=read-only"]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=console, stderr=console)
        self.pid = poll(60, lambda: descendant(self.process.pid, "systemd"))
        if not self.pid or not poll(120, lambda: self.succeeds("systemctl is-active multi-user.target"), 0.5):
            self.__exit__()
            raise RuntimeError(f"the root did not boot: {log.read_text()[-2000:]}")
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.wait(120)

    def shell(self, script: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        environment = [PATH, "HOME=/root", "DEBIAN_FRONTEND=noninteractive"]
        enter = ["nsenter", "--all", "--target", self.pid, "env", "-iC/root", *environment]
        return run(*enter, "bash", "-ec", script, check=check)

    def output(self, script: str) -> str:
        return self.shell(script).stdout.strip()

    def succeeds(self, script: str) -> bool:
        return self.shell(script, check=False).returncode == 0
