"""The records of a turn's input and output."""

import struct

VERSION = 1

# The kind, the id, and the length of the body.
HEAD = struct.Struct("<BII")

# The kinds of the input.
PROCESS = 1
CALL = 2
CANCEL = 3
FRAMES = 4
TAKEN = 5
HEALTH = 7
COMPILE_SCHEMA = 8
CHECK_SCHEMA = 9
RELEASE_SCHEMA = 10
CONNECTED = 11
SECURED = 12
RECEIVED = 13
CLOSED = 14
BEGUN = 15

# The kinds of the output.
ANSWER = 1
EVENTS = 2
REPLY = 3
STDERR = 4
DIAL = 5
SECURE = 6
WRITE = 7
CLOSE = 8

# The kind, the id and the body.
Record = tuple[int, int, bytes | memoryview]


class TrapError(Exception):
    """A turn has ended the instance, and has no output."""
