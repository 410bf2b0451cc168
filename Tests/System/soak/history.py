"""The history is one file of JSON lines. All processes append to it, with the times of one monotonic clock."""

import collections
import json
import os
import pathlib
import time
from collections.abc import Iterable
from typing import Any

Entry = dict[str, Any]
FILE_NAME = "history.jsonl"


def record(event: str, **fields: object) -> None:
    """Appends an entry with a single write, so that the lines of several processes do not mix."""
    entry = {"at": time.monotonic(), "by": os.environ["SOAK_NAME"], "event": event, **fields}
    with open(os.environ["SOAK_HISTORY"], "ab", buffering=0) as file:
        file.write(json.dumps(entry).encode() + b"\n")


class History:
    """The entries by their event. An operation's entries have its name in the field `op`."""

    def __init__(self, entries: Iterable[Entry] = ()) -> None:
        self._by_event: dict[str, list[Entry]] = collections.defaultdict(list)
        self._by_operation: dict[str, list[Entry]] = collections.defaultdict(list)
        self._offset = 0
        for entry in entries:
            self._add(entry)

    def _add(self, entry: Entry) -> None:
        self._by_event[entry["event"]].append(entry)
        if "op" in entry:
            self._by_operation[entry["op"]].append(entry)

    def read(self, folder: pathlib.Path) -> "History":
        """Adds the complete lines that the file has gained since the last reading."""
        with open(folder / FILE_NAME, "rb") as file:
            file.seek(self._offset)
            for line in file:
                if not line.endswith(b"\n"):
                    break
                self._add(json.loads(line))
                self._offset += len(line)
        return self

    def find(self, event: str, **fields: Any) -> list[Entry]:
        entries = self._by_operation[fields["op"]] if "op" in fields else self._by_event[event]
        wanted = {"event": event, **fields}.items()
        return [entry for entry in entries if wanted <= entry.items()]
