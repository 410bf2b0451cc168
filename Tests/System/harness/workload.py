"""An agent in a process of its own, which a test drives: of another version, with another clock, or in a container."""

import concurrent.futures
import glob
import itertools
import json
import pathlib
import subprocess
import sys
import tempfile
import threading
from typing import Any, Self

PROGRAM = pathlib.Path(__file__).with_name("workload_process.py")


class WorkloadError(Exception):
    def __init__(self, code: str, text: str) -> None:
        super().__init__(f"{code}: {text}")
        self.code = code


def clock_ahead(seconds: int) -> dict[str, str]:
    """The variables of a process whose wall clock is ahead."""
    libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not libraries:
        raise FileNotFoundError("there is no libfaketime; ops/dev/setup installs what the tests need")
    return {
        "LD_PRELOAD": libraries[0],
        "FAKETIME": f"{seconds:+d}s",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        "FAKETIME_FORCE_MONOTONIC_FIX": "0",
    }


class Workload:
    """The process has an empty home and only the given variables. `settings` are the arguments of its agent.

    With `is_read_only`, which requires root, it can write to no file system."""

    def __init__(self, variables: dict[str, str], is_read_only: bool = False, **settings: object) -> None:
        # What the handlers have returned.
        self.runs: list[dict[str, Any]] = []
        self._folder = tempfile.TemporaryDirectory(prefix="ph-workload-")
        self._log = pathlib.Path(self._folder.name, "log")
        self._numbers = itertools.count()
        self._waiting: dict[int, concurrent.futures.Future] = {}
        home = pathlib.Path(self._folder.name, "home")
        home.mkdir()
        with self._log.open("w") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-P", PROGRAM, *["--read-only"] * is_read_only],
                env=variables | {"HOME": str(home)},
                cwd=home,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()
        self._send(settings)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        self._folder.cleanup()

    def _send(self, value: object) -> None:
        print(json.dumps(value), file=self.process.stdin, flush=True)

    def _read(self) -> None:
        for line in map(json.loads, self.process.stdout):
            if "run" in line:
                self.runs.append(line["run"])
            elif "error" in line:
                self._waiting.pop(line["number"]).set_exception(WorkloadError(*line["error"]))
            else:
                self._waiting.pop(line["number"]).set_result(line["value"])
        for future in list(self._waiting.values()):
            future.set_exception(WorkloadError("exited", self.log()[-600:]))

    def begin(self, command: str, *arguments: object, **named: object) -> concurrent.futures.Future:
        """Starts a method of `Commands` in workload_process.py."""
        number = next(self._numbers)
        future = self._waiting[number] = concurrent.futures.Future()
        self._send([number, command, arguments, named])
        return future

    def do(self, command: str, *arguments: object, **named: object) -> Any:  # noqa: ANN401
        return self.begin(command, *arguments, **named).result(120)

    def log(self) -> str:
        return self._log.read_text()

    def stop(self) -> None:
        """Closes the agent in good order."""
        self.process.stdin.close()
        self.process.wait(60)
        self._reader.join()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self._reader.join()
