"""The head of a port's frames, and its events."""

from __future__ import annotations

import functools
import struct
from typing import NamedTuple

from ..errors import PosthouseError, make_error
from .frames import FailedEvent

# The handle, the lengths of the fields and of the data, the code, a piece's form, and whether it is the last.
HEAD = struct.Struct("<qIIBB?")


class Event(NamedTuple):
    handle: int
    code: int
    form: int
    is_last: bool
    # The classes of `frames` parse these.
    fields: bytes
    data: bytes


# Makes an event of a tuple, in half the time of its constructor.
new_event = functools.partial(tuple.__new__, Event)


def parse(frames: bytes) -> list[Event]:
    events = []
    end = 0
    while end < len(frames):
        handle, field_bytes, data_bytes, code, form, is_last = HEAD.unpack_from(frames, end)
        fields = end + HEAD.size
        data = fields + field_bytes
        end = data + data_bytes
        events.append(new_event((handle, code, form, is_last, frames[fields:data], frames[data:end])))
    return events


def read_failure(failed: FailedEvent, message: bytes) -> PosthouseError:
    error = make_error(failed.kind, failed.code, message.decode(errors="replace"), failed.remedy)
    error.reason = failed.reason
    error.retry_after = failed.retry_after_ms / 1000 or None
    return error
