"""Where an agent's files are, and how a file with a secret is made and checked."""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import pathlib
import sys
import time
from typing import BinaryIO

# A file's name has 255 characters at most, and on Windows a whole path has 259.
_LONGEST_NAME_BYTES = 32 if sys.platform == "win32" else 127
# Windows refuses to open a file while another process renames it.
_BUSY_SECONDS = 1.0 if sys.platform == "win32" else 0.0
_BUSY_PAUSE_SECONDS = 0.01
# The errors of a file system that lacks an operation.
_UNSUPPORTED = (errno.EINVAL, errno.ENOSYS, errno.ENOTSUP, errno.EOPNOTSUPP, errno.EPERM)


def folder_name(name: str) -> str:
    """A name that every system allows, and that a case-insensitive disk confuses with no other."""
    data = name.encode()
    return data.hex() if len(data) <= _LONGEST_NAME_BYTES else f"sha256-{hashlib.sha256(data).hexdigest()[:32]}"


def create_secret(path: str, data: bytes) -> None:
    """Creates the file unless it exists. Of processes that race, one wins, and none sees a part of the data."""
    # Few agents come here, and this module is slow to import.
    import tempfile

    folder = os.path.dirname(os.path.abspath(path))
    os.makedirs(folder, 0o700, exist_ok=True)
    descriptor, draft = tempfile.mkstemp(dir=folder)
    try:
        with open(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            os.fsync(descriptor)
        with contextlib.suppress(FileExistsError):
            _publish(draft, path)
    finally:
        pathlib.Path(draft).unlink(missing_ok=True)
    sync_directory(folder)


def open_secret(path: str) -> BinaryIO:
    """Opens a file that another process may be creating with ``create_secret``."""
    end = time.monotonic() + _BUSY_SECONDS
    while time.monotonic() < end:
        with contextlib.suppress(PermissionError):
            return open(path, "rb")
        time.sleep(_BUSY_PAUSE_SECONDS)
    return open(path, "rb")


if sys.platform == "win32":
    PRIVATE_FILE_RULE = "it must be under %USERPROFILE%"

    def state_home() -> str:
        return os.environ.get("LOCALAPPDATA", "").strip() or os.path.expanduser(r"~\AppData\Local")

    def is_own(path: str) -> bool:
        """Windows gives Python no owner of a file."""
        return os.path.exists(path)

    def is_private(file: BinaryIO) -> bool:
        """A file inherits its folder's access list, and by default only that of a profile shuts out other users."""
        return pathlib.Path(file.name).resolve().is_relative_to(pathlib.Path.home().resolve())

    def sync_directory(path: str) -> None:
        """Python cannot open a directory on Windows."""

    def _publish(draft: str, path: str) -> None:
        """On Windows, a rename replaces no file."""
        os.rename(draft, path)

else:
    import fcntl

    PRIVATE_FILE_RULE = "it must be yours, with mode 600"

    def state_home() -> str:
        return os.path.expanduser("~/.local/state")

    def is_own(path: str) -> bool:
        return os.path.exists(path) and os.stat(path).st_uid == os.geteuid()

    def is_private(file: BinaryIO) -> bool:
        status = os.fstat(file.fileno())
        return not status.st_mode & 0o077 and status.st_uid == os.geteuid()

    def sync_directory(path: str) -> None:
        folder = os.open(path, os.O_RDONLY)
        try:
            os.fsync(folder)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
        finally:
            os.close(folder)

    def _publish(draft: str, path: str) -> None:
        try:
            os.link(draft, path)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
            _publish_without_link(draft, path)

    def _publish_without_link(draft: str, path: str) -> None:
        """exFAT and some shared folders of virtual machines have no hard links."""
        folder = os.open(os.path.dirname(draft), os.O_RDONLY)
        try:
            fcntl.flock(folder, fcntl.LOCK_EX)
            if not os.path.lexists(path):
                os.rename(draft, path)
        finally:
            os.close(folder)
