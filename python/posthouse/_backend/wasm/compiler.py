"""Turns the module into machine code with wasmtime, or takes that from the cache."""

from __future__ import annotations

import contextlib
import hashlib
import logging
import sys
from pathlib import Path
from typing import NamedTuple

import wasmtime
from wasmtime import _ffi

from ..base import BackendError, cannot_load
from .cache import Cache

logger = logging.getLogger("posthouse")

REINSTALL = "install the package again, or correct POSTHOUSE_AGENT_MODULE"
# Half of the smallest stack that Python's usual builds give a thread.
_STACK_BYTES = 512 << 10
# Code for these would not load on many machines that share a home or an image, and the module gains nothing by them.
_RARE_X86_FEATURES = ("avx512bitalg", "avx512dq", "avx512f", "avx512vbmi", "avx512vl", "avx512vnni")


class Compiled(NamedTuple):
    engine: wasmtime.Engine
    module: wasmtime.Module
    is_cached: bool


def make_config() -> wasmtime.Config:
    config = wasmtime.Config()
    config.max_wasm_stack = _STACK_BYTES
    # The host keeps one view of the memory.
    config.memory_may_move = False
    if sys.platform == "darwin":
        # With Mach ports, wasmtime has aborted Python processes, and programs that start children.
        # A program that uses wasmtime itself must set this option to false in its own engines too.
        config.macos_use_mach_ports = False
    if _ffi.machine == "x86_64":
        for feature in _RARE_X86_FEATURES:
            config.cranelift_flag_set(f"has_{feature}", "false")
    return config


def cache_key(wasm: bytes, runtime: Path = _ffi.filename) -> str:
    """Keeps modules, platforms and builds of wasmtime's library apart. wasmtime itself refuses foreign code."""
    return f"{hashlib.sha256(wasm).hexdigest()[:32]}-{runtime.parent.name}-{runtime.stat().st_size}"


def load(path: str, cache_folder: str) -> Compiled:
    wasm = _read(path)
    engine = wasmtime.Engine(make_config())
    cache = Cache(cache_folder, cache_key(wasm))
    if compiled := _find(engine, cache):
        return compiled
    _check_system(engine)
    with cache.exclusively():
        return _find(engine, cache) or _compile(engine, path, wasm, cache)


def one_line(error: BaseException) -> str:
    return " ".join(str(error).split())


def _damaged(path: str, problem: str) -> BackendError:
    return cannot_load(f"the WebAssembly module {path} is damaged: {problem}", REINSTALL)


def _read(path: str) -> bytes:
    try:
        wasm = Path(path).read_bytes()
    except OSError as error:
        raise cannot_load(f"cannot read the WebAssembly module {path}: {error.strerror}", REINSTALL) from None
    if not wasm.startswith(b"\0asm"):
        raise _damaged(path, "it is not WebAssembly")
    return wasm


def _find(engine: wasmtime.Engine, cache: Cache) -> Compiled | None:
    for code in cache.read():
        with contextlib.suppress(wasmtime.WasmtimeError):
            return Compiled(engine, wasmtime.Module.deserialize(engine, code), is_cached=True)
    return None


def _check_system(engine: wasmtime.Engine) -> None:
    """Finds out before a long compilation whether its result could run."""
    try:
        # This comes first, as wasmtime ends the process if its compiler's threads get no memory.
        wasmtime.Memory(wasmtime.Store(engine), wasmtime.MemoryType(wasmtime.Limits(1, None)))
    except wasmtime.WasmtimeError as error:
        raise no_address_space(error) from None
    try:
        wasmtime.Module(engine, '(module (func (export "f")))')
    except wasmtime.WasmtimeError as error:
        remedy = "allow executable memory, as with MemoryDenyWriteExecute=no in systemd, or use the native library"
        raise cannot_load(f"this process may not run compiled WebAssembly: {one_line(error)}", remedy) from None


def no_address_space(error: wasmtime.WasmtimeError) -> BackendError:
    remedy = "raise `ulimit -v` or LimitAS: an instance reserves 4 GiB of address space, and uses little of it"
    return cannot_load(f"cannot reserve the WebAssembly module's memory: {one_line(error)}", remedy)


def _compile(engine: wasmtime.Engine, path: str, wasm: bytes, cache: Cache) -> Compiled:
    logger.warning("compiling the WebAssembly module for this machine, which delays the first start by some seconds")
    try:
        module = wasmtime.Module(engine, wasm)
    except wasmtime.WasmtimeError as error:
        raise _damaged(path, one_line(error)) from None
    try:
        cache.write(bytes(module.serialize()))
    except OSError as error:
        remedy = "set POSTHOUSE_CACHE_DIR to a writable directory"
        logger.warning("cannot cache the compiled module, so each start compiles it: %s (%s)", error, remedy)
        return Compiled(engine, module, is_cached=False)
    return Compiled(engine, module, is_cached=True)
