"""Takes the turns of the agents' instance, on the host's thread."""

from __future__ import annotations

import contextlib
import json
import os
import struct
import time
from collections import deque

from ..base import decode_answer
from . import records
from .compiler import Compiled
from .event_queue import EventQueue
from .imports import Imports
from .instance import Instance
from .mailbox import Mailbox, ModuleCall
from .network import Network
from .records import Record

# The longest sleep. A signal handler's exception can come between a request and its wake-up.
_SLEEP_SECONDS = 1.0
# After a wait that has ended so much too late, its news are stale.
_LATE_SECONDS = 0.05
# A turn takes no further input of the program beyond this.
_TURN_BYTES = 4 << 20
_STDERR = 2


class Driver:
    """An instance with its sockets and files."""

    def __init__(self, compiled: Compiled, mailbox: Mailbox) -> None:
        self._mailbox = mailbox
        self._imports = Imports(mailbox.claims)
        self._instance = Instance(compiled, self._imports)
        self._network = Network(mailbox.waker)
        # The calls that wait for the replies of this turn, in order.
        self._askers: deque[ModuleCall] = deque()

    def wait(self) -> None:
        """Returns when there is input, or a timer is due."""
        mailbox = self._mailbox
        mailbox.is_asleep = True
        now = time.perf_counter()
        end = now if mailbox.inputs or self._network.news else min(mailbox.due_at, now + _SLEEP_SECONDS)
        self._network.poll(end - now)
        mailbox.is_asleep = False
        if time.perf_counter() > end + _LATE_SECONDS:
            self._network.poll(0)

    def turn(self) -> None:
        claims = self._mailbox.claims
        inputs = self._take_inputs()
        # The claims are taken after the frames, so that none is missing before a frame of its lease.
        begun = [claims.begun.popleft() for _ in range(len(claims.begun))] if claims.begun else None
        if begun:
            inputs.insert(0, (records.BEGUN, 0, struct.pack(f"<{len(begun)}q", *begun)))
        self._carry_out(self._instance.turn(inputs))
        self._mailbox.due_at = self._instance.next_timer
        if begun:
            claims.forget(begun)
        # A turn that has left work undone may owe the events of those leases.
        if claims.withdrawn and self._instance.next_timer > time.perf_counter():
            claims.forget(claims.withdrawn)
            claims.withdrawn.clear()

    def close(self) -> None:
        self._network.close_all()
        self._imports.files.close()

    def _take_inputs(self) -> list[Record]:
        inputs = self._network.news
        self._network.news = []
        while self._mailbox.taken:
            inputs.append(self._mailbox.taken.popleft())
        waiting = self._mailbox.inputs
        count = 0
        while waiting and count < _TURN_BYTES:
            kind, number, body = waiting.popleft()
            if type(body) is ModuleCall:
                self._askers.append(body)
                body = b""
            count += len(body)
            inputs.append((kind, number, body))
        return inputs

    def _carry_out(self, output: list[tuple[int, int, memoryview]]) -> None:
        mailbox = self._mailbox
        woken = {}
        answers = []
        for kind, number, body in output:
            if kind == records.WRITE:
                self._network.write(number, body)
            elif kind == records.EVENTS:
                if queue := mailbox.ports.get(number):
                    queue.batches.append((body.tobytes(), tuple(mailbox.claims.withdrawn)))
                    woken[number] = queue
            elif kind == records.ANSWER:
                if call := mailbox.calls.get(number):
                    answers.append((call, self._read_answer(call, body)))
            elif kind == records.REPLY:
                answers.append((self._askers.popleft(), body.tobytes()))
            elif kind == records.DIAL:
                self._network.dial(number, json.loads(body.tobytes()))
            elif kind == records.SECURE:
                self._network.secure(number, json.loads(body.tobytes()))
            elif kind == records.CLOSE:
                self._network.close(number)
            elif kind == records.STDERR:
                # The blocked program may hold the lock of `sys.stderr`.
                with contextlib.suppress(OSError):
                    os.write(_STDERR, body)
        # The program is woken last: it would compete for the GIL, and may exit as soon as its agent is closed.
        for queue in woken.values():
            queue.wake()
        for call, raw in answers:
            call.end(raw)

    def _read_answer(self, call: ModuleCall, body: memoryview) -> bytes:
        is_fault = body[0]
        raw = body[1:].tobytes()
        if call.method == "open_port" and not is_fault:
            # Events may come before the program has read this answer.
            self._mailbox.ports[int(decode_answer(raw).fields["port"])] = EventQueue()
        return raw
