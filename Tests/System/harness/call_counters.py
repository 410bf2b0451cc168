"""Builds call_counters.c, and reads its counts."""

import pathlib
import re
import struct
import subprocess
from typing import NamedTuple


class Counts(NamedTuple):
    """The calls of one process. `references` are Swift's retains and releases."""

    references: int
    allocations: int
    hashes: int
    copied_bytes: int
    large_copies: int

    def since(self, earlier: "Counts") -> "Counts":
        return Counts(*(now - before for now, before in zip(self, earlier, strict=True)))


class CallCounters:
    """Counts in each process that starts with `environment`. `program` shows where the Swift runtime is."""

    def __init__(self, folder: pathlib.Path, program: pathlib.Path) -> None:
        found = re.search(r"(\S+)/libswiftCore.so \(", subprocess.check_output(["ldd", program], text=True))
        if not found:
            raise RuntimeError(f"{program} does not load the Swift runtime as a shared library")
        library = folder / "call_counters.so"
        source = pathlib.Path(__file__).with_suffix(".c")
        # Python loads the runtime too late for RTLD_NEXT. A builtin memmove would become a call of memcpy.
        runtime = [f"-L{found[1]}", f"-Wl,-rpath,{found[1]}", "-Wl,--no-as-needed", "-lswiftCore"]
        subprocess.run(
            ["clang", "-O2", "-fno-builtin", "-shared", "-fPIC", "-o", library, source, *runtime], check=True
        )
        self._folder = folder
        self.environment = {"LD_PRELOAD": str(library), "CALL_COUNTERS": str(folder)}

    def read(self, pid: int) -> Counts:
        return Counts(*struct.unpack(f"{len(Counts._fields)}Q", (self._folder / str(pid)).read_bytes()))
