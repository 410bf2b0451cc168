"""Calls of the agent library. The main thread waits in short turns, so that Ctrl-C ends a call at once."""

from __future__ import annotations

import ctypes
import functools
import json
import os
import pathlib
import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple

from .._optional import imported
from ..errors import PosthouseError, make_error
from .frames import VERSION

# Seconds of one wait in the library: for the main thread, which runs signal handlers between turns, and for others.
SHORT_TURN = 0.05
LONG_TURN = 0.5


class Answer(NamedTuple):
    fields: dict[str, Any]
    data: bytes


def _find() -> str:
    named = os.environ.get("POSTHOUSE_AGENT_LIBRARY", "").strip()
    if named:
        return named
    beside = pathlib.Path(__file__).parent.with_name("libposthouse_agent.so")
    if beside.exists():
        return str(beside)
    raise ImportError("the agent library is missing: install the wheel, or name it in POSTHOUSE_AGENT_LIBRARY")


_path = _find()
_library: ctypes.CDLL
# Claims a port's lease for its handler, and returns whether the handler may start.
begin_handler: Callable[[int, int], int]


def _open() -> None:
    """Loads the library, with the first call and no sooner: Swift's runtime remembers the id of each thread that it has
    seen, and a forked child, whose thread has another one, would wait for itself."""
    global _library, begin_handler
    made = ctypes.CDLL(_path)
    made.posthouse_version.restype = ctypes.c_int32
    if made.posthouse_version() < VERSION:
        raise ImportError(f"the agent library is older than this package: version {made.posthouse_version()}")
    made.posthouse_call.restype = ctypes.c_int64
    made.posthouse_call.argtypes = [ctypes.c_char_p, ctypes.c_char_p, ctypes.c_char_p, ctypes.c_size_t]
    made.posthouse_wait.restype = ctypes.c_int32
    made.posthouse_wait.argtypes = [ctypes.c_int64, ctypes.c_int32, ctypes.c_void_p, ctypes.c_void_p]
    made.posthouse_cancel.argtypes = [ctypes.c_int64]
    made.posthouse_free.argtypes = [ctypes.c_void_p]
    made.posthouse_post.restype = ctypes.c_int64
    made.posthouse_post.argtypes = [ctypes.c_int64, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_int32]
    made.posthouse_places.restype = ctypes.c_int32
    made.posthouse_places.argtypes = [ctypes.c_void_p, ctypes.c_int32, ctypes.c_void_p]
    made.posthouse_take_with_members.restype = ctypes.c_int64
    made.posthouse_take_with_members.argtypes = [ctypes.c_int64, ctypes.c_int32]
    made.posthouse_read.restype = None
    made.posthouse_read.argtypes = [ctypes.c_int64, ctypes.c_int32]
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
    # This function never waits, so it keeps the GIL: giving that up for each call would cost a switch of threads.
    begin_handler = ctypes.PYFUNCTYPE(ctypes.c_int32, ctypes.c_int32, ctypes.c_int64)(("posthouse_port_begin", made))
    _library = made


# The library's threads begin with its first call, and do not go along with a fork.
_used = False
_forked = False


def _note_fork() -> None:
    global _forked
    _forked = _forked or _used


os.register_at_fork(after_in_child=_note_fork)


def is_forked() -> bool:
    """Whether this is a child of a process with agents."""
    return _forked


def check_fork() -> None:
    """Raises in a child of a process with agents. Before any lock is taken: its holder may not be in this process."""
    if _forked:
        raise PosthouseError(
            "runtime error: this process was forked from one with agents, and their threads are not in it "
            "(use multiprocessing's 'spawn' start method)",
            "forked",
            "use multiprocessing's 'spawn' start method",
        )


def check_threads() -> None:
    """Raises if threads are greenlets: the first wait in the library would then stop the whole program."""
    gevent = imported("gevent.monkey")
    eventlet = imported("eventlet.patcher")
    if gevent and gevent.is_module_patched("threading"):
        patcher = "gevent"
    elif eventlet and eventlet.is_monkey_patched("thread"):
        patcher = "eventlet"
    else:
        return
    remedy = "use real threads, such as gunicorn's gthread worker or Celery's threads pool"
    raise PosthouseError(
        f"runtime error: {patcher} has replaced threads with greenlets, and an agent waits in native code, "
        f"which would block all of them ({remedy})",
        "unimplemented",
        remedy,
    )


def turn(end: float | None, longest: float = LONG_TURN) -> float:
    """Seconds for this thread's next wait; 0 once the time ``end`` of ``time.monotonic`` has passed."""
    if threading.current_thread() is threading.main_thread():
        longest = SHORT_TURN
    return longest if end is None else max(0.0, min(longest, end - time.monotonic()))


_Slots = ctypes.c_size_t * 2
_WORD = ctypes.sizeof(ctypes.c_size_t)
# Threads that share a call must not copy and free its answer at the same time.
_copying = threading.RLock()


class Call:
    """A call under way.

    The library hands an answer over only once. It is written into this object, so an exception from a signal handler
    loses none. There is no finalizer, as one would swallow such an exception."""

    __slots__ = ("_out", "_raw", "ticket")

    def __init__(self, ticket: int) -> None:
        self.ticket = ticket
        # Address and length of the answer.
        self._out = _Slots()
        self._raw = b""

    @property
    def has_ended(self) -> bool:
        """Whether an earlier ``wait`` has fetched the answer."""
        return bool(self._out[1])

    def wait(self, seconds: float) -> bool:
        """Whether the call has ended; waits at most so long."""
        out = self._out
        if not out[1]:
            address = ctypes.addressof(out)
            _library.posthouse_wait(self.ticket, int(seconds * 1000 + 0.999), address, address + _WORD)
        return bool(out[1])

    def finish(self, end: float | None) -> bool:
        """Whether the call has ended; waits until the time ``end`` at most."""
        while not self.wait(seconds := turn(end)):
            if not seconds:
                return False
        return True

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
        """The answer of a call that has ended; raises its fault."""
        raw = self._copy()
        data = 4 + int.from_bytes(raw[:4], "little")
        fields = json.loads(raw[4:data].decode(errors="replace")) if data > len(b"....{}") else {}
        # Only a fault has both.
        if "remedy" in fields and "message" in fields:
            error = make_error(fields["kind"], fields["code"], fields["message"], fields["remedy"])
            error.reason = fields.get("reason", "")
            raise error
        return Answer(fields, raw[data:])

    def cancel(self) -> None:
        """Gives the call up: its answer is wanted by nobody."""
        _library.posthouse_cancel(self.ticket)
        self._copy()


def begin(method: str, fields: dict[str, Any], data: bytes = b"") -> int:
    """Begins a call and returns its ticket."""
    global _used
    check_fork()
    # Raises for what the library could not parse: NaN, and text that is not Unicode.
    text = json.dumps(fields, ensure_ascii=False, allow_nan=False).encode()
    if not _used:
        _open()
        _used = True
    ticket: int = _library.posthouse_call(method.encode(), text, data, len(data))
    return ticket


def run(method: str, fields: dict[str, Any]) -> Answer:
    """Makes a call that does not wait for the network."""
    check_threads()
    call = Call(begin(method, fields))
    call.finish(None)
    return call.answer()


def post(channel: int, data: bytes, synced: bool) -> int:
    """Sends a message behind those before it. The ticket's answer is its place in the channel."""
    if _forked:
        check_fork()
    ticket: int = _library.posthouse_post(channel, data, len(data), synced)
    return ticket


def make_places(count: int) -> ctypes.Array[ctypes.c_int64]:
    return (ctypes.c_int64 * count)()


def take_places(tickets: list[int], places: ctypes.Array[ctypes.c_int64]) -> None:
    """Fills in the places of the first of these messages, as many as were sent."""
    asked = make_places(len(tickets))
    asked[:] = [*tickets]
    _library.posthouse_places(asked, len(tickets), places)


def take(channel: int, most: int, tickets: list[int]) -> None:
    """Begins to wait for the next messages of a channel, and appends the ticket to ``tickets``."""
    # No bytecode, and so no signal handler, runs between the call and the append: a lost ticket would lose messages.
    tickets.extend(map(_library.posthouse_take_with_members, (channel,), (most,)))


def acknowledger(channel: int) -> Callable[[int], None]:
    """A function that acknowledges so many of the oldest messages that were taken. No signal handler runs before it."""
    return functools.partial(_library.posthouse_read, channel)


def send_frames(port: int, frames: bytes) -> None:
    _library.posthouse_port_send(port, frames, len(frames))


def take_frames(port: int) -> bytes:
    """The events that wait at a port."""
    return _fetch_frames(_library.posthouse_port_take, port)


def health(port: int) -> bytes:
    """One frame for each of the port's workers."""
    check_fork()
    return _fetch_frames(_library.posthouse_port_health, port)


def compile_schema(text: bytes) -> int:
    """Returns the number of the compiled JSON Schema. An agent must have been opened."""
    check_fork()
    out = ctypes.c_void_p()
    count = ctypes.c_size_t()
    schema: int = _library.posthouse_schema_compile(text, len(text), ctypes.byref(out), ctypes.byref(count))
    if not schema:
        raise ValueError(_take_bytes(out, count.value).decode(errors="replace"))
    return schema


def check_schema(schema: int, text: bytes) -> dict[str, str] | None:
    """The ``path`` and ``message`` of a violation, or None if the JSON fits."""
    out = ctypes.c_void_p()
    count = _library.posthouse_schema_check(schema, text, len(text), ctypes.byref(out))
    return json.loads(_take_bytes(out, count).decode(errors="replace")) if count else None


def release_schema(schema: int) -> None:
    if not _forked:
        _library.posthouse_schema_release(schema)


def _fetch_frames(function: Callable[[int, int], int], port: int) -> bytes:
    out = ctypes.c_void_p()
    return _take_bytes(out, function(port, ctypes.addressof(out)))


def _take_bytes(out: ctypes.c_void_p, count: int) -> bytes:
    try:
        return ctypes.string_at(out, count) if count else b""
    finally:
        _library.posthouse_free(out)
