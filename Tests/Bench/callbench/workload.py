"""The requests of the benchmark, and the parts of their results."""

import base64
import random

# Seeded, so that the caller knows what the worker sends.
_random = random.Random(0)

ECHO = _random.randbytes(1024)
# A job is text, because Taskiq sends its arguments as JSON.
JOB = base64.b64encode(_random.randbytes(768))
TOKENS = b"tokens"
LARGE = b"large"
PARTS = {TOKENS: [b" token"] * 200, LARGE: [_random.randbytes(512 << 10)] * 128}
REQUESTS = {"echo": ECHO, "job": JOB, "tokens": TOKENS, "large": LARGE}


def parts_of(request):
    return PARTS.get(request) or [request]
