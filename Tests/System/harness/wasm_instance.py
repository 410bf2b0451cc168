"""Instances of the project's WebAssembly modules without the package's host. They have no files and no sockets."""

import functools
import pathlib
import threading
import time

import wasmtime

# An export that takes longer has hung.
HANG_SECONDS = 120
NO_FILE = b'{"code": "ENOENT", "text": "this host has no files"}'


class TrapError(Exception):
    """The text has the module's last words and the innermost functions."""


@functools.cache
def engine() -> wasmtime.Engine:
    config = wasmtime.Config()
    config.cache = True
    config.epoch_interruption = True
    made = wasmtime.Engine(config)

    def count_seconds() -> None:
        while True:
            time.sleep(1)
            made.increment_epoch()

    threading.Thread(target=count_seconds, daemon=True).start()
    return made


@functools.cache
def compiled(path: pathlib.Path) -> wasmtime.Module:
    return wasmtime.Module.from_file(engine(), str(path))


class Instance:
    def __init__(self, path: pathlib.Path) -> None:
        # The texts that the last export has printed, and the bytes that the import `answer` gives.
        self.printed: list[str] = []
        self.answer = NO_FILE
        self._store = wasmtime.Store(engine())
        self._store.set_epoch_deadline(HANG_SECONDS)
        given = {
            "ask": lambda *_: -len(NO_FILE),
            "answer": lambda address: self.write(address, self.answer),
            "print": lambda address, count: self.printed.append(self.read(address, count).decode(errors="replace")),
        }
        module = compiled(path)
        imports = [wasmtime.Func(self._store, one.type, given.get(one.name, self._refuse)) for one in module.imports]
        self._exports = wasmtime.Instance(self._store, module, imports).exports(self._store)
        self._memory = self._exports["memory"]

    @staticmethod
    def _refuse(*_: object) -> None:
        raise TrapError("the module calls an import that its host has not offered")

    @property
    def memory_bytes(self) -> int:
        return self._memory.data_len(self._store)

    def read(self, address: int, count: int) -> bytes:
        return bytes(self._memory.read(self._store, address, address + count))

    def write(self, address: int, data: bytes) -> None:
        self._memory.write(self._store, data, address)

    def call(self, export: str, *numbers: int) -> int:
        self.printed = []
        self._store.set_epoch_deadline(HANG_SECONDS)
        try:
            return self._exports[export](self._store, *numbers)
        except wasmtime.Trap as trap:
            frames = [str(frame.func_name or frame.func_index) for frame in trap.frames[:5]]
            raise TrapError(f"{' '.join(self.printed) or trap.trap_code} in {' < '.join(frames)}") from None
