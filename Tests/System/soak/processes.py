"""The soak's processes, each in its region's network, and the samples of their resources."""

import contextlib
import os
import pathlib
import re
import subprocess
import time

from history import record
from plan import SAMPLE_SECONDS, TIMEOUT_SECONDS


def in_region(region: str, *words: object) -> list[str]:
    return ["nsenter", f"--net=/run/netns/{region}", *map(str, words)]


def sample(name: str, pid: int) -> None:
    """Records anonymous memory, because the kernel drops and reads a program's mapped files as it likes."""
    folder = pathlib.Path(f"/proc/{pid}")
    targets = [os.readlink(link) for link in (folder / "fd").iterdir()]
    # A node keeps each table of its database open. A second descriptor, or one of a deleted table, is not counted here.
    tables = len({target for target in targets if target.endswith((".sst", ".run"))})
    ticks = sum(map(int, (folder / "stat").read_text().rpartition(")")[2].split()[11:13]))
    status = {key: int(value) for key, value in re.findall(r"(\w+):\s+(\d+)", (folder / "status").read_text())}
    if "RssAnon" in status:
        memory = (status["RssAnon"] + status["VmSwap"]) / 1024
        counts = {"descriptors": len(targets) - tables, "tables": tables, "threads": status["Threads"]}
        record("sample", name=name, pid=pid, memory=memory, **counts, cpu=ticks / os.sysconf("SC_CLK_TCK"))


class Processes:
    def __init__(self, logs: pathlib.Path) -> None:
        self._logs = logs
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, region: str, *words: object, **variables: str) -> None:
        environment = {**os.environ, "SOAK_NAME": name, **variables}
        with open(self._logs / f"{name}.log", "ab") as log:
            self._running[name] = subprocess.Popen(in_region(region, *words), stdout=log, stderr=log, env=environment)

    def log(self, name: str) -> str:
        return (self._logs / f"{name}.log").read_text(errors="replace")

    def stop(self, name: str) -> None:
        process = self._running.pop(name)
        process.terminate()
        record("exit", name=name, status=process.wait(TIMEOUT_SECONDS))

    def require_running(self) -> None:
        for name, process in self._running.items():
            if process.poll() is not None:
                raise RuntimeError(f"{name} has exited with {process.returncode}: {self.log(name)[-1000:]}")

    def sample_forever(self) -> None:
        while True:
            names = {process.pid: name for name, process in self._running.copy().items()}
            for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    pid, _, _, parent = stat.read_text().split()[:4]
                    if int(pid) in names:
                        sample(names[int(pid)], int(pid))
                    elif int(parent) in names and "--data-dir" in stat.with_name("cmdline").read_text():
                        sample(f"{names[int(parent)]}-etcd", int(pid))
            time.sleep(SAMPLE_SECONDS)
