"""A CPU quota for a process and its children, on machines without cgroups."""

import contextlib
import os
import pathlib
import signal
import threading
import time

# As in the kernel's bandwidth control, the processes can save up their share of 100 ms.
PERIOD_SECONDS = 0.1
TICK_SECONDS = 0.01
CPUCLOCK_SCHED = 2


def cpu_seconds(pid):
    """Reads the clock that clock_getcpuclockid(3) returns for the process."""
    return time.clock_gettime(~pid << 3 | CPUCLOCK_SCHED)


def children_of(pid):
    children = []
    for path in pathlib.Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if int(path.read_text().rpartition(")")[2].split()[1]) == pid:
                children.append(int(path.parent.name))
    return children


class SlowProcessor:
    """A token bucket that stops the processes while they have used more than `share` of one core."""

    def __init__(self, pid, share):
        if share <= 0:
            raise ValueError(f"the share of a core must be positive, not {share}")
        self._pid = pid
        self._share = share
        # The last reading of each process's CPU clock.
        self._readings = {pid: cpu_seconds(pid)}
        self._next_search = 0
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._enforce, daemon=True)
        self._thread.start()

    def close(self):
        """Lets the processes run at full speed."""
        self._closing.set()
        self._thread.join()

    def _enforce(self):
        credit = 0
        last = time.monotonic()
        while self._pid in self._readings and not self._closing.wait(TICK_SECONDS):
            now = time.monotonic()
            self._find_children(now)
            credit = min(credit + (now - last) * self._share - self._newly_used(), PERIOD_SECONDS * self._share)
            last = now
            if credit < 0:
                self._signal(signal.SIGSTOP)
                self._closing.wait(-credit / self._share)
                self._signal(signal.SIGCONT)

    def _find_children(self, now):
        if now < self._next_search:
            return
        self._next_search = now + 1
        for child in children_of(self._pid):
            with contextlib.suppress(OSError):
                self._readings.setdefault(child, cpu_seconds(child))

    def _newly_used(self):
        used = 0
        for pid, before in list(self._readings.items()):
            try:
                self._readings[pid] = cpu_seconds(pid)
                used += self._readings[pid] - before
            except OSError:
                del self._readings[pid]
        return used

    def _signal(self, number):
        for pid in self._readings:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
