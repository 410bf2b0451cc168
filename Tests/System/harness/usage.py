"""What processes use: processor time, memory, descriptors and bytes."""

import dataclasses
import os
import pathlib
import time
from collections.abc import Sequence
from typing import Protocol


def cpu_seconds(pid: int) -> float:
    """Reads the clock that clock_getcpuclockid(3) names, which counts all threads."""
    return time.clock_gettime(~pid << 3 | 2)


def lives(pid: int) -> bool:
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] not in "ZX"
    except OSError:
        return False


@dataclasses.dataclass(frozen=True)
class Usage:
    """The totals of some processes at one moment, or their growth. Sizes are bytes, and times are seconds."""

    seconds: float
    cpu: float
    resident: int
    peak: int
    # The resident pages of the program and its libraries, which the kernel can take back.
    mapped: int
    threads: int
    descriptors: int
    written: int
    # The traffic of the loopback interface, whichever process causes it.
    network: int

    @staticmethod
    def of(pids: Sequence[int]) -> "Usage":
        def total(file: str, name: str) -> int:
            texts = (pathlib.Path(f"/proc/{pid}/{file}").read_text() for pid in pids)
            return sum(int(text.split(f"\n{name}:")[1].split()[0]) for text in texts)

        return Usage(
            seconds=time.monotonic(),
            cpu=sum(map(cpu_seconds, pids)),
            resident=total("status", "VmRSS") << 10,
            peak=total("status", "VmHWM") << 10,
            mapped=total("status", "RssFile") << 10,
            threads=total("status", "Threads"),
            descriptors=sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in pids),
            written=total("io", "write_bytes"),
            network=int(pathlib.Path("/proc/net/dev").read_text().split(" lo:")[1].split()[0]),
        )

    def __sub__(self, earlier: "Usage") -> "Usage":
        return Usage(**{name: value - getattr(earlier, name) for name, value in vars(self).items()})

    @property
    def percent(self) -> float:
        """The share of one core."""
        return 100 * self.cpu / self.seconds

    @property
    def own_mib(self) -> int:
        return (self.resident - self.mapped) >> 20

    @property
    def own_peak_mib(self) -> int:
        return (self.peak - self.mapped) >> 20


class Metered(Protocol):
    def usage(self) -> Usage: ...


def watch(seconds: float, *owners: Metered) -> list[Usage]:
    """Returns the growth of each owner's usage in the next seconds."""
    before = [owner.usage() for owner in owners]
    time.sleep(seconds)
    return [owner.usage() - earlier for owner, earlier in zip(owners, before, strict=True)]
