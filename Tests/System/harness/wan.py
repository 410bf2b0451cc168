"""The network of harness.region_lab: a namespace for each region, and wan.c between them."""

import ctypes
import itertools
import mmap
import os
import pathlib
import shutil
import subprocess

REGIONS = ("eu", "us", "ap")
ROUND_TRIP_MS = {frozenset({"eu", "us"}): 80, frozenset({"us", "ap"}): 140, frozenset({"eu", "ap"}): 200}
# These two are constants of wan.c.
MAX_REGIONS = 8
ALL_PORTS = -1
# No process, device or mount outlives a command with this prefix.
ISOLATED = ("unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child")


def round_trip_ms(one, other):
    return ROUND_TRIP_MS.get(frozenset({one, other}), 0)


def host(region, number):
    return f"10.{REGIONS.index(region) + 1}.0.{number}"


def shell(*words):
    subprocess.run([str(word) for word in words], check=True, stdout=subprocess.DEVNULL)


def network_obstacle(*programs):
    """Returns why this machine cannot run the network, or lacks one of `programs`. Otherwise the text is empty."""
    if missing := [name for name in ("gcc", "ip", "unshare", "nsenter", *programs) if not shutil.which(name)]:
        return f"the lab needs {', '.join(missing)}"
    if os.geteuid() != 0 or not os.path.exists("/dev/net/tun"):
        return "the lab needs root and /dev/net/tun"
    if subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True).returncode:
        return "network namespaces are not allowed here"
    return ""


class Direction(ctypes.Structure):
    """wan.c's struct direction."""

    _fields_ = tuple(
        (name, ctypes.c_int64)
        for name in ("delay_nanoseconds", "cut_port", "loss_per_million", "bits_per_second", "bytes", "dropped")
    )


class Wan:
    """A method with `regions` changes both directions of all links, of one region's links, or of the link between two.

    `congestion` is TCP's congestion control between regions. It is locked, so a program cannot choose another."""

    def __init__(self, home, congestion="cubic"):
        shell("gcc", "-O2", "-o", home / "wan", pathlib.Path(__file__).with_name("wan.c"))
        self._process = subprocess.Popen(
            [home / "wan", home / "wan.control", str(len(REGIONS))], stdout=subprocess.PIPE
        )
        if not self._process.stdout.readline():
            raise RuntimeError("wan did not start")
        with open(home / "wan.control", "r+b") as file:
            control = (Direction * MAX_REGIONS * MAX_REGIONS).from_buffer(mmap.mmap(file.fileno(), 0))
        pairs = itertools.permutations(enumerate(REGIONS), 2)
        self._directions = {(source, target): control[row][column] for (row, source), (column, target) in pairs}
        for index, region in enumerate(REGIONS):
            device = f"wan{index}"
            shell("ip", "netns", "add", region)
            shell("ip", "link", "set", device, "netns", region)
            shell("ip", "-n", region, "link", "set", "lo", "up")
            shell("ip", "-n", region, "address", "add", host(region, 100) + "/32", "dev", device)
            shell("ip", "-n", region, "link", "set", device, "txqueuelen", 10_000, "up")
            shell("ip", "-n", region, "route", "add", "10.0.0.0/8", "dev", device, "congctl", "lock", congestion)

    def _select(self, regions):
        if found := [direction for ends, direction in self._directions.items() if set(regions) <= set(ends)]:
            return found
        raise ValueError(f"no link has the ends {regions}")

    def delay(self):
        """Sets the usual round trips. Until then the regions are next to each other."""
        for regions, milliseconds in ROUND_TRIP_MS.items():
            self.set_round_trip(milliseconds, *regions)

    def set_round_trip(self, milliseconds, *regions):
        for direction in self._select(regions):
            direction.delay_nanoseconds = round(milliseconds * 1e6 / 2)

    def lose(self, fraction, *regions):
        """Drops this fraction of the packets at random."""
        for direction in self._select(regions):
            direction.loss_per_million = round(fraction * 1e6)

    def limit(self, bits_per_second, *regions):
        """Limits the bandwidth of each direction; 0 removes the limit."""
        for direction in self._select(regions):
            direction.bits_per_second = round(bits_per_second)

    def cut(self, *regions, port=ALL_PORTS):
        """Drops every packet, or those from and to one port."""
        for direction in self._select(regions):
            direction.cut_port = port

    def heal(self, *regions):
        """Ends the cuts of these links. Their delay, loss and bandwidth stay."""
        for direction in self._select(regions):
            direction.cut_port = 0

    def bytes_between(self, source, target):
        return self._directions[source, target].bytes

    @property
    def bytes(self):
        """All IP bytes that have gone from one region to another."""
        return sum(direction.bytes for direction in self._directions.values())

    @property
    def dropped(self):
        """The number of packets that were lost at random or found a link's buffer full."""
        return sum(direction.dropped for direction in self._directions.values())
