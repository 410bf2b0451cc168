"""A handler whose calls end when the test says so."""

import asyncio

from harness.node import poll
from harness.package import SOON


class Gate:
    """Holds each call until `open`, and then returns its request. `calls` has every attempt that has begun."""

    def __init__(self):
        self.calls = []
        self._is_open = False

    async def handle(self, call):
        self.calls.append(call)
        while not self._is_open:
            await asyncio.sleep(0.02)
        return call.input

    def open(self):
        self._is_open = True

    def wait_for(self, count=1):
        """Returns the attempt with this number, once it has begun."""
        assert poll(SOON, lambda: len(self.calls) >= count, 0.01), f"{len(self.calls)} of {count} calls have begun"
        return self.calls[count - 1]

    @property
    def inputs(self):
        return [call.input for call in self.calls]
