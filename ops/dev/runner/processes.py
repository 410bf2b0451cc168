"""Runs steps and rows as processes, each with its output in a log.

Where the machine allows it, a row has its own namespaces for the network and for processes. Its ports then collide
with no other's, and everything that it has started ends with it, even if the runner is killed.
"""

import contextlib
import dataclasses
import os
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from runner.rows import Row
from runner.steps import Step

NAMESPACES = ("unshare", "--pid", "--fork", "--mount-proc", "--kill-child")
# Programs such as faketime name their semaphores by process ids, which repeat in each row.
OWN_SHARED_MEMORY = "mount -t tmpfs shm /dev/shm"
# Where Linux shares the processor among sessions, only the session's own priority counts against other sessions.
LOWEST_PRIORITY = ("nice", "-n", "19", "bash", "-c", 'echo 19 2>/dev/null >/proc/self/autogroup; exec "$@"', "bash")
# The variables by which ops/dev/lib.sh chooses a build.
BUILD_VARIABLES = {
    "unoptimised": {"POSTHOUSE_UNOPTIMISED": "1"},
    "thread": {"POSTHOUSE_SANITIZER": "thread"},
    "address": {"POSTHOUSE_SANITIZER": "address"},
}


@dataclasses.dataclass(frozen=True)
class Exit:
    job: Step | Row
    status: int
    seconds: float
    cpu_seconds: float
    log: Path


@dataclasses.dataclass(frozen=True)
class Started:
    job: Step | Row
    process: subprocess.Popen[bytes]
    began: float
    log: Path
    # The job's TMPDIR.
    folder: str


def has_namespaces() -> bool:
    probe = [*NAMESPACES, "--net", "ip", "link", "set", "lo", "up"]
    return bool(shutil.which("unshare")) and subprocess.run(probe, capture_output=True).returncode == 0


class Processes:
    def __init__(self, root: Path, logs: Path, commit: str, is_isolated: bool, programs: Path | None) -> None:
        """With `programs`, every row gets that folder in place of its build."""
        self._root = root
        self._logs = logs
        self._commit = commit
        self._is_isolated = is_isolated
        self._programs = programs
        self._running: dict[int, Started] = {}

    def running(self) -> list[str]:
        return [f"{one.job.name} ({time.monotonic() - one.began:.0f} s)" for one in self._running.values()]

    def start(self, job: Step | Row) -> None:
        log = self._logs / f"{job.name.replace(' ', '-')}.log"
        # A short name, because the path of a socket has at most 107 bytes. Some tests run as other users.
        folder = tempfile.mkdtemp(prefix="")
        os.chmod(folder, 0o1777)
        with log.open("wb") as output:
            process = subprocess.Popen(
                self._command(job),
                cwd=self._root,
                env=self._environment(job) | {"TMPDIR": folder},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self._running[process.pid] = Started(job, process, time.monotonic(), log, folder)

    def wait(self, seconds: float) -> Exit | None:
        """Returns the next job that ends, or None if none does in time."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            for pid in self._running:
                if os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                    return self._collect(pid)
            time.sleep(0.1)
        return None

    def stop_all(self) -> None:
        for pid, one in list(self._running.items()):
            # A compiler or an installer gets the time to leave its files in order.
            if isinstance(one.job, Step):
                os.killpg(pid, signal.SIGINT)
                os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
            self._collect(pid)

    def _collect(self, pid: int) -> Exit:
        """Ends what is left of the job. Its leader has not been reaped, so no other group can have this id."""
        one = self._running.pop(pid)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(pid, signal.SIGKILL)
        _, status, usage = os.wait4(pid, 0)
        one.process.returncode = os.waitstatus_to_exitcode(status)
        shutil.rmtree(one.folder, ignore_errors=True)
        seconds = time.monotonic() - one.began
        return Exit(one.job, one.process.returncode, seconds, usage.ru_utime + usage.ru_stime, one.log)

    def _command(self, job: Step | Row) -> list[str]:
        if isinstance(job, Step):
            return [*LOWEST_PRIORITY, "bash", "-c", f"exec {job.run}"]
        return [*(LOWEST_PRIORITY if job.patient else ()), *self._row_command(job)]

    def _row_command(self, row: Row) -> list[str]:
        # At SIGABRT, Python prints where each of its threads stands. The shell stays, to reap orphans as process 1.
        limit = f"timeout --foreground --signal=ABRT --kill-after=2 {row.seconds}"
        script = f". ops/dev/lib.sh; {limit} {row.run}; exit $?"
        if not self._is_isolated:
            return ["bash", "-c", script]
        isolated = ["setpriv", "--pdeathsig", "KILL", *NAMESPACES]
        script = f"{OWN_SHARED_MEMORY}; {script}"
        if "network" in row.needs:
            return [*isolated, "bash", "-c", script]
        return [*isolated, "--net", "bash", "-c", f"ip link set lo up; {script}"]

    def _environment(self, job: Step | Row) -> dict[str, str]:
        chosen = {name for variables in BUILD_VARIABLES.values() for name in variables}
        environment = {name: value for name, value in os.environ.items() if name not in chosen}
        environment |= BUILD_VARIABLES.get(job.build, {})
        if isinstance(job, Step):
            # With another commit, a later step would link the programs again while rows use them.
            return environment | {"POSTHOUSE_COMMIT": self._commit}
        if self._programs:
            environment["POSTHOUSE_BUILT_IN"] = str(self._programs)
        # Container images often forbid bytecode beside the sources. Each process would then compile all its imports.
        if environment.pop("PYTHONDONTWRITEBYTECODE", ""):
            environment.setdefault("PYTHONPYCACHEPREFIX", str(self._root / "build/pycache"))
        # grpcio reads this when it is imported. With its fork handlers, a program that a test starts dies now and then.
        return environment | {"POSTHOUSE_BUILT": "1", "GRPC_ENABLE_FORK_SUPPORT": "false"}
