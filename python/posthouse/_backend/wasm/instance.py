"""An instance of the module, and its turns.

Calls in both directions use wasmtime's C functions. Its Python wrappers look up a function's type for each call, which
costs more than a turn, and share unguarded tables between threads. pyproject.toml bounds its version for this reason.
"""

from __future__ import annotations

import ctypes
import math
import os
import struct
import time
import weakref
from collections.abc import Callable, Sequence

import wasmtime
from wasmtime import _ffi

from ..base import cannot_load
from .compiler import REINSTALL, Compiled, no_address_space, one_line
from .imports import Imports
from .records import HEAD, VERSION, Record, TrapError

_MEMORY_BYTES = 2 << 30
_FIRST_INPUT_BYTES = 256 << 10
# A turn with less input keeps the GIL: it is shorter than the switch of threads would be.
_LONG_TURN_BYTES = 128 << 10
_INPUT_HEAD = struct.Struct("<dd32s")
_OUTPUT_HEAD = struct.Struct("<Id")

# Each argument and result is a `wasmtime_val_raw_t` of 16 bytes.
_Slot = ctypes.c_uint32 * 4
_SLOT_FORMATS = {"i32": "I12x", "f64": "d8x"}
_POINTER = ctypes.c_void_p
_Callback = ctypes.CFUNCTYPE(_POINTER, _POINTER, _POINTER, _POINTER, ctypes.c_size_t)
_CALL_TYPES = (_POINTER, _POINTER, _POINTER, _POINTER, ctypes.c_size_t, _POINTER)
_call_with_gil = ctypes.PYFUNCTYPE(*_CALL_TYPES)(("wasmtime_func_call_unchecked", _ffi.dll))
_call_without_gil = ctypes.CFUNCTYPE(*_CALL_TYPES)(("wasmtime_func_call_unchecked", _ffi.dll))
_new_function = ctypes.PYFUNCTYPE(None, *[_POINTER] * 6)(("wasmtime_func_new_unchecked", _ffi.dll))

_CallArguments = tuple[int | None, int, int, int, int]


def _as_callback(function: Callable[..., int | None], kind: wasmtime.FuncType) -> object:
    arguments = struct.Struct("<" + "".join(_SLOT_FORMATS[str(one)] for one in kind.params))
    slots = ctypes.c_int32 * (arguments.size // 4)

    def call(_environment: int, _caller: int, address: int, _count: int) -> int | None:
        try:
            values = slots.from_address(address)
            if (result := function(*arguments.unpack(values))) is not None:
                values[0] = result
        except BaseException as error:
            # ctypes would only print the exception, and the module would go on without its result.
            return ctypes.cast(wasmtime.Trap(f"the host has failed: {error!a}")._consume(), _POINTER).value
        return None

    return _Callback(call)


class Instance:
    """One thread at a time may use it. It is freed with its last reference."""

    def __init__(self, compiled: Compiled, imports: Imports) -> None:
        # The time of `time.perf_counter` at which the next turn is due.
        self.next_timer = math.inf
        self._imports = imports
        self._store = store = wasmtime.Store(compiled.engine)
        # The store's own finalizer fails while the interpreter exits, and then a daemon thread may still use it.
        weakref.finalize(self, _ffi.wasmtime_store_delete, store._consume()).atexit = False
        # wasmtime and `_call` have the addresses of these objects.
        self._pinned: list[object] = []
        self._slot = _Slot()
        self._trap = ctypes.POINTER(_ffi.wasm_trap_t)()
        try:
            functions = [self._link(one) for one in compiled.module.imports]
            exports = wasmtime.Instance(store, compiled.module, functions).exports(store)
            if (version := self._call(self._export(exports["version"]), 0)) != VERSION:
                raise LookupError(f"its interface has version {version}, not {VERSION}")
            self._resize = self._export(exports["input"])
            self._turn = self._export(exports["turn"])
            if not isinstance(memory := exports["memory"], wasmtime.Memory):
                raise LookupError("it exports no memory")
        except LookupError as error:
            raise cannot_load(f"the WebAssembly module does not fit this package: {error}", REINSTALL) from None
        except wasmtime.WasmtimeError as error:
            raise no_address_space(error) from None
        base = ctypes.addressof(memory.data_ptr(store).contents)
        self._memory = imports.memory = memoryview((ctypes.c_char * _MEMORY_BYTES).from_address(base)).cast("B")
        self._input = 0
        self._capacity = 0

    def _link(self, wanted: wasmtime.ImportType) -> wasmtime.Func:
        kind = wanted.type
        if wanted.module != "host" or wanted.name not in Imports.NAMES or not isinstance(kind, wasmtime.FuncType):
            raise LookupError(f"it imports {wanted.module}.{wanted.name}")
        callback = _as_callback(getattr(self._imports, wanted.name), kind)
        self._pinned.append(callback)
        function = _ffi.wasmtime_func_t()
        _new_function(self._store._context(), kind.ptr(), callback, None, None, ctypes.byref(function))
        return wasmtime.Func._from_raw(function)

    def _export(self, function: object) -> _CallArguments:
        if not isinstance(function, wasmtime.Func):
            raise LookupError("an export is no function")
        self._pinned.append(function)
        context = ctypes.addressof(self._store._context().contents)
        return context, ctypes.addressof(function._func), ctypes.addressof(self._slot), 1, ctypes.addressof(self._trap)

    def _call(self, function: _CallArguments, argument: int, is_long: bool = False) -> int:
        self._slot[0] = argument
        error = (_call_without_gil if is_long else _call_with_gil)(*function)
        if error or self._trap:
            pointer = ctypes.cast(error, ctypes.POINTER(_ffi.wasmtime_error_t))
            cause = wasmtime.WasmtimeError._from_ptr(pointer) if error else wasmtime.Trap._from_ptr(self._trap)
            raise TrapError(f"{self._imports.last_words.strip()} {one_line(cause)}".strip())
        result: int = self._slot[0]
        return result

    def turn(self, records: Sequence[Record], is_long: bool = False) -> list[tuple[int, int, memoryview]]:
        """Returns the output. Its bodies are views of the instance's memory, and are valid until the next turn."""
        memory = self._memory
        count = _INPUT_HEAD.size + HEAD.size * len(records)
        for record in records:
            count += len(record[2])
        if count > self._capacity:
            self._capacity = max(count + count // 4, _FIRST_INPUT_BYTES)
            self._input = self._call(self._resize, min(self._capacity, _MEMORY_BYTES - 1))
        end = self._input + _INPUT_HEAD.size
        for kind, number, body in records:
            HEAD.pack_into(memory, end, kind, number, len(body))
            start = end + HEAD.size
            end = start + len(body)
            memory[start:end] = body
        # This may wait for the GIL, so the clocks are read after it. `monotonic` has steps of 16 ms on Windows.
        seed = os.urandom(32)
        _INPUT_HEAD.pack_into(memory, self._input, time.perf_counter() * 1e3, time.time() * 1e3, seed)

        address = self._call(self._turn, count, is_long or count >= _LONG_TURN_BYTES)

        count, timer = _OUTPUT_HEAD.unpack_from(memory, address)
        self.next_timer = timer / 1e3
        end = address + _OUTPUT_HEAD.size
        last = end + count
        output = []
        while end < last:
            kind, number, count = HEAD.unpack_from(memory, end)
            start = end + HEAD.size
            end = start + count
            output.append((kind, number, memory[start:end]))
        return output
