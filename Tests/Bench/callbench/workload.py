"""The requests of the benchmark, and the handler that answers them on every system."""

import asyncio
import base64
import functools
import random
import struct
import time
from collections.abc import AsyncIterator

# Seeded, so that the caller knows what the worker sends.
_random = random.Random(0)

ECHO = _random.randbytes(1024)
# A job is text, because Taskiq sends its arguments as JSON.
JOB = base64.b64encode(_random.randbytes(768))
PROMPT = _random.randbytes(100_000)
MESSAGE = _random.randbytes(256)
TOKENS = b"tokens"
LARGE = b"large"
REQUESTS = {"echo": ECHO, "job": JOB, "prompt": PROMPT, "tokens": TOKENS, "large": LARGE}

# The request for a paced stream is this word and the number of its tokens.
PACED = b"paced "
TOKENS_A_SECOND = 40
# A paced token is the time at which it was due, on the machine's monotonic clock.
DUE = struct.Struct("d")
# The most calls that a row has in flight.
CONCURRENCY = 1024


@functools.cache
def _streamed_parts(request: bytes) -> list[bytes]:
    if request == TOKENS:
        return [b" token"] * 200
    generator = random.Random(1)
    return [generator.randbytes(512 << 10)] * 128


def parts_of(request: bytes) -> list[bytes]:
    """The parts of a result that is not paced. A request gets its first KiB back, unless it asks for a stream."""
    return _streamed_parts(request) if request in (TOKENS, LARGE) else [request[:1024]]


async def _stream(parts: list[bytes]) -> AsyncIterator[bytes]:
    for part in parts:
        yield part


async def _paced_stream(count: int) -> AsyncIterator[bytes]:
    began = time.monotonic()
    for number in range(count):
        due = began + number / TOKENS_A_SECOND
        if (pause := due - time.monotonic()) > 0:
            await asyncio.sleep(pause)
        yield DUE.pack(due)


def answer(request: bytes) -> bytes | AsyncIterator[bytes]:
    if request in (TOKENS, LARGE):
        return _stream(_streamed_parts(request))
    if request.startswith(PACED):
        return _paced_stream(int(request.removeprefix(PACED)))
    return request[:1024]


def check_message(message: bytes | None) -> None:
    if message != MESSAGE:
        raise RuntimeError("a channel's message is missing or differs")
