"""Remembers over a restart which messages were read ahead of an unread one.

The library acknowledges messages only in order. A reader of one protocol passes over the others, so the library would
deliver again what that reader has dealt with. While there is such a gap, a file in the agent's directory lists the
places of the unread messages; it holds no content."""

from __future__ import annotations

import contextlib
import json
import logging
import os
import zlib

logger = logging.getLogger("posthouse")


class ReadMarks:
    def __init__(self, path: str) -> None:
        self._path = path
        # Whether the file exists.
        self.is_stored = False
        # Places from `_next` to `_last` are still to come again; all but those in `_unread` were read.
        self.is_replaying = False
        self._next = self._last = 0
        self._unread: set[int] = set()
        with contextlib.suppress(OSError, ValueError, TypeError, KeyError), open(path, "rb") as file:
            self.is_stored = True
            checksum, _, text = file.readline().partition(b" ")
            if int(checksum) != zlib.crc32(text):
                return
            stored = json.loads(text)
            self._next = int(stored["first"])
            self._last = int(stored["last"])
            self._unread = set(map(int, stored["unread"]))
            self.is_replaying = True

    def was_read(self, place: int) -> bool:
        """Called for each message that the library delivers, in order."""
        if not (self.is_replaying and self._next <= place <= self._last):
            # The file does not describe what comes: delivering it again is the safe side.
            self.is_replaying = False
            return False
        self._next = place + 1
        self.is_replaying = place < self._last
        return place not in self._unread

    def store(self, unread: list[int], last: int) -> None:
        """Of the messages that were delivered up to the place ``last``, only these are unread."""
        if self.is_replaying:
            first = unread[0] if unread else self._next
            unread = unread + sorted(place for place in self._unread if place >= self._next)
            last = self._last
        elif unread:
            first = unread[0]
        else:
            return self.remove()
        text = json.dumps({"first": first, "last": last, "unread": unread}).encode() + b"\n"
        try:
            # Only the first line counts. A truncation or a rename would make ext4 write to the disk for each message.
            with open(os.open(self._path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
                file.write(b"%d %b" % (zlib.crc32(text), text))
            self.is_stored = True
        except OSError as error:
            logger.warning("cannot persist which messages were read; some may come again after a restart: %s", error)

    def remove(self) -> None:
        self.is_stored = self.is_replaying = False
        with contextlib.suppress(OSError):
            os.remove(self._path)
