"""Answers the module's questions about files."""

from __future__ import annotations

import contextlib
import errno
import io
import os
import stat
import sys
from typing import Any

from ..._system.files import sync_directory
from . import tls


def _failure(code: int) -> OSError:
    return OSError(code, os.strerror(code))


if sys.platform == "win32":
    import _winapi
    import ctypes
    import msvcrt

    _OPEN_ALWAYS = 4
    _SHARE_READ_AND_WRITE = 3
    _SHARING_VIOLATION = 32

    def _open_lock(path: str) -> io.FileIO:
        """Node.js locks a file by opening it unshared, which ``os.open`` reports like a missing permission."""
        access = _winapi.GENERIC_READ | _winapi.GENERIC_WRITE
        try:
            return open_private(path)
        except PermissionError:
            kernel = ctypes.WinDLL("kernel32", use_last_error=True)
            handle = kernel.CreateFileW(path, access, _SHARE_READ_AND_WRITE, None, _OPEN_ALWAYS, 0, None)
            if handle != -1:
                # The holder has just left.
                return io.FileIO(msvcrt.open_osfhandle(handle, os.O_NOINHERIT), "r+")
            if ctypes.get_last_error() == _SHARING_VIOLATION:
                raise _failure(errno.EAGAIN) from None
            raise

    def try_lock(file: io.FileIO) -> bool:
        """Locks the file until it is closed, unless it has a lock."""
        try:
            msvcrt.locking(file.fileno(), msvcrt.LK_NBLCK, 1)
        except OSError as error:
            # Wine sets no number.
            if error.errno not in (errno.EACCES, 0):
                raise
            return False
        return True

    def unlock(file: io.FileIO) -> None:
        """Windows may release the lock of a closed file only later."""
        msvcrt.locking(file.fileno(), msvcrt.LK_UNLCK, 1)

    def _make_private(path: str) -> None:
        """A file has its folder's access list."""

else:
    import fcntl

    def _open_lock(path: str) -> io.FileIO:
        return open_private(path)

    def try_lock(file: io.FileIO) -> bool:
        """Locks the file until it is closed, unless it has a lock."""
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True

    def unlock(file: io.FileIO) -> None:
        """Closing the file would leave the lock with a forked child."""
        fcntl.flock(file, fcntl.LOCK_UN)

    def _make_private(path: str) -> None:
        status = os.stat(path)
        admits_group = status.st_mode & stat.S_IRWXG
        if status.st_mode & stat.S_IRWXO or (admits_group and status.st_gid not in (os.getegid(), *os.getgroups())):
            raise _failure(errno.EPERM)
        if admits_group and status.st_uid == os.geteuid():
            # The volume may be read-only.
            with contextlib.suppress(OSError):
                os.chmod(path, status.st_mode & stat.S_IRWXU)


def open_private(path: str) -> io.FileIO:
    """Opens the file to read and write, or creates it for this user alone."""
    return io.FileIO(path, "r+", opener=lambda name, flags: os.open(name, flags | os.O_CREAT, 0o600))


def _make_directory(path: str) -> None:
    """``os.makedirs`` would apply the mode only to the last directory."""
    parent = os.path.dirname(path)
    if parent and parent != path and not os.path.exists(parent):
        _make_directory(parent)
    os.makedirs(path, 0o700, exist_ok=True)


def _stamp(path: str) -> bytes:
    status = os.stat(path)
    if not stat.S_ISREG(status.st_mode):
        raise _failure(errno.EINVAL)
    return f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}".encode()


class Files:
    """The open files of one instance, by their descriptors."""

    def __init__(self) -> None:
        self._open: dict[int, io.FileIO] = {}
        self._locked: set[int] = set()

    def answer(self, question: dict[str, Any], data: bytes) -> bytes:
        answer = None
        if question["op"] == "check_ca":
            tls.check_ca(data.decode())
        elif "file" in question:
            answer = self._use_file(question, data)
        else:
            answer = self._use_path(question)
        return str(answer).encode() if isinstance(answer, int) else answer or b""

    def _use_path(self, question: dict[str, Any]) -> bytes | int | None:
        path: str = question["path"].replace("/", os.sep)
        match question["op"]:
            case "read_file":
                with open(path, "rb") as file:
                    return file.read(int(question["limit"]))
            case "exists":
                os.stat(path)
            case "absolute_path":
                return (path if os.path.isabs(path) else os.path.join(os.getcwd(), path)).encode()
            case "file_stamp":
                return _stamp(path)
            case "real_path":
                return os.path.realpath(path).encode()
            case "make_private":
                _make_private(path)
            case "make_directory":
                _make_directory(path)
            case "lock":
                return self._lock(path)
            case "open":
                return self._add(open_private(path))
            case "sync_directory":
                sync_directory(path)
            case "rename":
                os.replace(path, question["to"].replace("/", os.sep))
            case "remove":
                os.remove(path)
            case _:
                raise _failure(errno.ENOSYS)
        return None

    def _use_file(self, question: dict[str, Any], data: bytes) -> bytes | int | None:
        number = int(question["file"])
        if not (file := self._open.get(number)):
            raise _failure(errno.EBADF)
        match question["op"]:
            case "read":
                file.seek(int(question["offset"]))
                return file.read(int(question["count"]))
            case "write":
                file.seek(int(question["offset"]))
                while data:
                    data = data[file.write(data) :]
            case "size":
                return os.fstat(number).st_size
            case "truncate":
                file.truncate(int(question["size"]))
            case "sync":
                os.fsync(number)
            case "close":
                self._close(number)
            case _:
                raise _failure(errno.ENOSYS)
        return None

    def _add(self, file: io.FileIO) -> int:
        self._open[file.fileno()] = file
        return file.fileno()

    def _lock(self, path: str) -> int:
        with contextlib.ExitStack() as on_failure:
            file = on_failure.enter_context(_open_lock(path))
            if not try_lock(file):
                is_ours = any(os.path.sameopenfile(file.fileno(), other) for other in self._locked)
                raise _failure(errno.EDEADLK if is_ours else errno.EAGAIN)
            on_failure.pop_all()
        self._locked.add(file.fileno())
        return self._add(file)

    def _close(self, number: int) -> None:
        with self._open.pop(number) as file:
            if number in self._locked:
                self._locked.remove(number)
                unlock(file)

    def close(self) -> None:
        for number in list(self._open):
            with contextlib.suppress(OSError):
                self._close(number)
