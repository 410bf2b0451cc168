"""The native back end: ``libposthouse_agent.so``, as ``posthouse.h`` declares it."""

from __future__ import annotations

import asyncio
import ctypes
import functools
import threading
from typing import Any, cast

from .base import Answer, Call, PortReader, cannot_load, decode_answer, encode_fields
from .bell import Bell, ring
from .frames import VERSION
from .native_channels import NativeChannelLink

# The ticket that stands for all others, and the seconds of one wait for it.
_ALL_CALLS = 0
_WATCH_SECONDS = 60.0

_library: ctypes.CDLL


def _open(path: str) -> ctypes.CDLL:
    remedy = "install the package again, or correct POSTHOUSE_AGENT_LIBRARY"
    try:
        made = ctypes.CDLL(path)
        made.posthouse_version.restype = ctypes.c_int32
    except (OSError, AttributeError) as error:
        raise cannot_load(f"cannot load the agent library: {error}", remedy) from None
    if made.posthouse_version() < VERSION:
        raise cannot_load(f"the agent library is older than this package: version {made.posthouse_version()}", remedy)
    made.posthouse_call.restype = ctypes.c_int64
    made.posthouse_call.argtypes = [ctypes.c_char_p, ctypes.c_char_p, ctypes.c_char_p, ctypes.c_size_t]
    made.posthouse_wait.restype = ctypes.c_int32
    made.posthouse_wait.argtypes = [ctypes.c_int64, ctypes.c_int32, ctypes.c_void_p, ctypes.c_void_p]
    made.posthouse_cancel.argtypes = [ctypes.c_int64]
    made.posthouse_free.argtypes = [ctypes.c_void_p]
    made.posthouse_port_send.restype = ctypes.c_int32
    made.posthouse_port_send.argtypes = [ctypes.c_int32, ctypes.c_char_p, ctypes.c_size_t]
    made.posthouse_port_take.restype = ctypes.c_size_t
    made.posthouse_port_take.argtypes = [ctypes.c_int32, ctypes.c_void_p]
    made.posthouse_port_health.restype = ctypes.c_size_t
    made.posthouse_port_health.argtypes = [ctypes.c_int32, ctypes.c_void_p]
    made.posthouse_schema_compile.restype = ctypes.c_int64
    made.posthouse_schema_compile.argtypes = [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_void_p, ctypes.c_void_p]
    made.posthouse_schema_check.restype = ctypes.c_size_t
    made.posthouse_schema_check.argtypes = [ctypes.c_int64, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_void_p]
    made.posthouse_schema_release.restype = None
    made.posthouse_schema_release.argtypes = [ctypes.c_int64]
    return made


class _Watcher:
    """One thread waits for all calls of asyncio, so that none needs a thread of its own."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waiting: dict[int, list[Bell]] = {}
        self._thread: threading.Thread | None = None

    def listen(self, ticket: int, bell: Bell) -> None:
        with self._lock:
            if self._thread is None:
                # From its first question on the library remembers which calls have ended.
                NativeCall(_ALL_CALLS).wait(0)
                self._thread = threading.Thread(target=self._watch, name="posthouse asyncio", daemon=True)
                self._thread.start()
            self._waiting.setdefault(ticket, []).append(bell)

    def forget(self, ticket: int, bell: Bell) -> None:
        with self._lock:
            bells = self._waiting.get(ticket, [])
            if bell in bells:
                bells.remove(bell)
                if not bells:
                    del self._waiting[ticket]

    def _watch(self) -> None:
        while True:
            call = NativeCall(_ALL_CALLS)
            for ticket in call.answer().fields["tickets"] if call.wait(_WATCH_SECONDS) else ():
                with self._lock:
                    bells = self._waiting.pop(int(ticket), ())
                ring(bells)


_watcher = _Watcher()
# This function never waits, so it keeps the GIL: giving that up for each call would cost a switch of threads.
_PortBegin = ctypes.PYFUNCTYPE(ctypes.c_bool, ctypes.c_int32, ctypes.c_int64)
# Events of so many bytes are parsed in the library's memory. Fewer are copied faster than ctypes makes an array type.
_IN_PLACE_BYTES = 1 << 20
_Slots = ctypes.c_size_t * 2
_WORD = ctypes.sizeof(ctypes.c_size_t)
# Threads that share a call must not copy and free its answer at the same time.
_copying = threading.RLock()


class NativeCall(Call):
    """The library hands an answer over only once. It is written into this object, so an exception from a signal handler
    loses none."""

    __slots__ = ("_out", "_raw", "ticket")

    def __init__(self, ticket: int) -> None:
        self.ticket = ticket
        # Address and length of the answer.
        self._out = _Slots()
        self._raw = b""

    @property
    def has_ended(self) -> bool:
        return bool(self._out[1])

    def wait(self, seconds: float) -> bool:
        out = self._out
        if not out[1]:
            address = ctypes.addressof(out)
            _library.posthouse_wait(self.ticket, int(seconds * 1000 + 0.999), address, address + _WORD)
        return bool(out[1])

    def _copy(self) -> bytes:
        """Moves the answer out of the library's memory."""
        out = self._out
        with _copying:
            if out[0] and out[1]:
                self._raw = ctypes.string_at(out[0], out[1])
                address = out[0]
                out[0] = 0
                _library.posthouse_free(address)
        return self._raw

    def answer(self) -> Answer:
        return decode_answer(self._copy())

    def cancel(self) -> None:
        _library.posthouse_cancel(self.ticket)
        self._copy()

    def listen(self, bell: Bell) -> None:
        _watcher.listen(self.ticket, bell)

    def forget(self, bell: Bell) -> None:
        _watcher.forget(self.ticket, bell)


class NativePort:
    """A ``PortLink`` whose descriptor is readable while events wait."""

    def __init__(self, number: int, descriptor: int, reader: PortReader) -> None:
        self._number = number
        self._descriptor = descriptor
        self.claim = functools.partial(_PortBegin(("posthouse_port_begin", _library)), number)
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(descriptor, self._read, reader)

    def _read(self, reader: PortReader) -> None:
        out = ctypes.c_void_p()
        count = _library.posthouse_port_take(self._number, ctypes.addressof(out))
        if count < _IN_PLACE_BYTES or not out.value:
            return reader.receive(_take_bytes(out, count))
        try:
            # A slice of this array is a `bytes` with memory of its own.
            reader.receive(cast(bytes, (ctypes.c_char * count).from_address(out.value)))
        finally:
            _library.posthouse_free(out)

    def send(self, frames: bytes) -> None:
        _library.posthouse_port_send(self._number, frames, len(frames))

    def health(self) -> bytes:
        out = ctypes.c_void_p()
        return _take_bytes(out, _library.posthouse_port_health(self._number, ctypes.addressof(out)))

    def close(self) -> None:
        self._loop.remove_reader(self._descriptor)
        _close_port(self._number)


class NativeBackend:
    """A ``Backend`` whose threads are the library's own."""

    name = "native"
    loading: Call | None = None

    def __init__(self, path: str) -> None:
        global _library
        _library = _open(path)

    def check_may_wait(self) -> None:
        """The library runs no Python code, so every thread may wait for it."""

    @staticmethod
    def begin(method: str, fields: dict[str, Any], data: bytes) -> Call:
        return NativeCall(_library.posthouse_call(method.encode(), encode_fields(fields), data, len(data)))

    def link_port(self, opened: dict[str, Any], reader: PortReader) -> NativePort:
        return NativePort(int(opened["port"]), int(opened["fd"]), reader)

    def link_channels(self, opened: dict[str, Any]) -> NativeChannelLink:
        number = int(opened["port"])
        return NativeChannelLink(_library, number, int(opened["fd"]), functools.partial(_close_port, number))

    def compile_schema(self, text: bytes) -> int:
        out = ctypes.c_void_p()
        count = ctypes.c_size_t()
        schema: int = _library.posthouse_schema_compile(text, len(text), ctypes.byref(out), ctypes.byref(count))
        if not schema:
            raise ValueError(_take_bytes(out, count.value).decode(errors="replace"))
        return schema

    def check_schema(self, schema: int, text: bytes) -> bytes:
        out = ctypes.c_void_p()
        count = _library.posthouse_schema_check(schema, text, len(text), ctypes.byref(out))
        return _take_bytes(out, count) if count else b""

    def release_schema(self, schema: int) -> None:
        _library.posthouse_schema_release(schema)


def _close_port(number: int) -> None:
    NativeBackend.begin("close_port", {"port": number}, b"").cancel()


def _take_bytes(out: ctypes.c_void_p, count: int) -> bytes:
    try:
        return ctypes.string_at(out, count) if count else b""
    finally:
        _library.posthouse_free(out)
