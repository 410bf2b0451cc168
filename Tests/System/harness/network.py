"""Network namespaces, and cables with delay between them. For tests that run in a namespace of their own."""

import errno
import os
import shutil
import socket
import subprocess
import sys

from harness.node import _die_with_parent, poll

INPUT_HOOK = "type filter hook input priority 0;"


def enter_own_network() -> str:
    """Starts this test anew in a network namespace that nothing else reaches. Returns the reason if that cannot be."""
    if os.environ.get("POSTHOUSE_NET") == "1":
        return ""
    if os.geteuid() != 0 or shutil.which("ip") is None or shutil.which("unshare") is None:
        return "needs root, ip and unshare for network namespaces"
    if subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode != 0:
        return "network namespaces are not allowed here"
    os.environ["POSTHOUSE_NET"] = "1"
    os.execvp("unshare", ["unshare", "--net", sys.executable, "-u", *sys.argv])


class Net:
    """A network namespace that lasts as long as this test."""

    def __init__(self) -> None:
        self.holder = subprocess.Popen(["unshare", "--net", "sleep", "3600"], preexec_fn=_die_with_parent)
        own = os.readlink("/proc/self/ns/net")
        assert poll(10, lambda: os.readlink(f"/proc/{self.holder.pid}/ns/net") != own)
        self.run("ip", "link", "set", "lo", "up")

    def inside(self, *command: str) -> list[str]:
        return ["nsenter", "--target", str(self.holder.pid), "--net", *command]

    def run(self, *command: str, text: str = "") -> None:
        subprocess.run(self.inside(*command), input=text, text=True, check=True)

    def end(self) -> None:
        self.holder.kill()
        self.holder.wait()


def ip(*words: str, check: bool = True) -> bool:
    done = subprocess.run(["ip", *words], capture_output=True, text=True)
    if check and done.returncode != 0:
        raise RuntimeError(f"ip {' '.join(words)}: {done.stderr.strip()}")
    return done.returncode == 0


class Cable:
    """An Ethernet link from this namespace (10.9.N.1) to another (10.9.N.2), delayed by VDE's wirefilter."""

    def __init__(self, far: Net, number: int, round_trip_ms: int) -> None:
        self.name = f"cable{number}"
        self.near_address, self.far_address = f"10.9.{number}.1", f"10.9.{number}.2"
        self.far = far
        for prefix, address in (([], self.near_address), (far.inside(), self.far_address)):
            commands = (
                f"tuntap add {self.name} mode tap\naddress add {address}/24 dev {self.name}\nlink set {self.name} up\n"
            )
            subprocess.run([*prefix, "ip", "-batch", "-"], input=commands, text=True, check=True)
        plug = ["vde_plug", f"tap://{self.name}"]
        there, back = (["wirefilter", "-d", str(delay)] for delay in (round_trip_ms // 2, (round_trip_ms + 1) // 2))
        # Each program of the ring reads the frames of the one before it.
        ring = [plug, there, far.inside(*plug), back]
        pipes = [os.pipe() for _ in ring]
        self.programs = [
            subprocess.Popen(
                command,
                stdin=pipes[index - 1][0],
                stdout=pipes[index][1],
                stderr=subprocess.DEVNULL,
                preexec_fn=_die_with_parent,
            )
            for index, command in enumerate(ring)
        ]
        for pipe in pipes:
            for end in pipe:
                os.close(end)
        if not poll(20, self.carries):
            raise RuntimeError(f"{self.name} carries no packets")

    def carries(self) -> bool:
        """Whether the far end's refusal of a connection arrives."""
        with socket.socket() as probe:
            probe.settimeout(0.5)
            return probe.connect_ex((self.far_address, 1)) == errno.ECONNREFUSED

    def drop(self, match: str = "") -> None:
        """Drops packets that match this nftables expression, in both directions, on arrival: senders get no error."""
        self.load(f'iifname "{self.name}" {match} drop;')

    def renumber(self) -> None:
        """Replaces the near end's address, with a moment in which it has none."""
        network, _, host = self.near_address.rpartition(".")
        ip("address", "delete", f"{self.near_address}/24", "dev", self.name)
        self.near_address = f"{network}.{int(host) + 2}"
        ip("address", "add", f"{self.near_address}/24", "dev", self.name)

    def heal(self) -> None:
        self.load("")

    def load(self, rule: str) -> None:
        table = f"table ip {self.name}"
        text = f"add {table}\nflush {table}\n{table} {{\nchain arrivals {{ {INPUT_HOOK} {rule} }}\n}}\n"
        subprocess.run(["nft", "-f", "-"], input=text, text=True, check=True)
        self.far.run("nft", "-f", "-", text=text)

    def end(self) -> None:
        for program in self.programs:
            program.kill()
            program.wait()
