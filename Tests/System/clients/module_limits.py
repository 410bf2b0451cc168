#!/usr/bin/env python3
"""No number from a relay, and no schema or request, traps the shipped module. Its host and its relay are simulated.

--part schemas  the official JSON Schema suite, and the largest and deepest values
--part numbers  an agent serves, calls and searches once for each field of the relay's answers and each boundary
                number, in the order of --seed and for at most --seconds; --field names a single field

For the names of functions in a trap, give posthouse.named.wasm as --module."""

import argparse
import enum
import json
import os
import pathlib
import random
import sys
import time

from harness.backend import BUILT_MODULE
from harness.node import ROOT, Report, arguments
from harness.number_liar import NumberLiar
from harness.simulated_relay import PEER, URL, SimulatedRelay
from harness.turn_host import FRAME, In, TurnHost, split_events
from harness.wasm_instance import TrapError

# --- schemas

# The dialect of each file, and the cases that pass natively (JsonSchemaSuiteTests).
DRAFTS = {
    "draft2020-12": ("draft/2020-12", 1403),
    "draft2019-09": ("draft/2019-09", 1336),
    "draft7": ("draft-07", 1006),
    "draft6": ("draft-06", 918),
    "draft4": ("draft-04", 696),
}
TOO_COMPLEX = "is too complex"


def check_official_suite(report: Report, host: TurnHost) -> None:
    for draft, (dialect, least) in DRAFTS.items():
        files = json.loads((ROOT / f"Tests/Support/vectors/json-schema/{draft}.json").read_bytes())
        count = 0
        wrong = []
        for group in (group for file in files for group in file):
            schema = group["schema"]
            if isinstance(schema, dict):
                schema.setdefault("$schema", f"http://json-schema.org/{dialect}/schema#")
            is_refused = host.ask(In.COMPILE, 1, json.dumps(schema).encode())
            for case in [] if is_refused else group["tests"]:
                count += 1
                if bool(host.ask(In.CHECK, 1, json.dumps(case["data"]).encode())) == case["valid"]:
                    wrong.append(f"{group['description']}: {case['description']}")
        report.check(f"{count} cases of {draft} pass", count >= least and not wrong, "; ".join(wrong[:5]))


def check_extremes(report: Report, module: pathlib.Path) -> None:
    def expect(what: str, schema: object, value: bytes, words: str = "") -> None:
        """Without words, the value has to fit."""
        host = TurnHost(module)
        try:
            reply = (host.ask(In.COMPILE, 1, json.dumps(schema).encode()) or host.ask(In.CHECK, 1, value)).decode()
        except TrapError as trap:
            reply = f"TRAP: {trap}"
        holds = words in reply if words else not reply
        report.check(what, holds, f"{host.instance.memory_bytes >> 20} MiB" if holds else reply[-400:])

    def text(mebibytes: int) -> bytes:
        return b'"\\n' + b"a" * ((mebibytes << 20) - 4) + b'"'

    for count in (2**31, 2**32, 2**63 - 1):
        expect(f"maxLength {count}", {"maxLength": count}, b'"a"')
        expect(f"minItems {count}", {"minItems": count}, b"[]", f"at least {count} items")
        expect(f"minContains {count}", {"contains": True, "minContains": count}, b"[1]", f"at least {count} of")
    deepest = b"[" * 129 + b"]" * 129
    expect("the deepest value", {"items": {"$ref": "#"}, "uniqueItems": True}, deepest)
    expect("a deeper value", True, b"[" * 1_000_000, "is deeper")
    endless = {"$dynamicAnchor": "a", "oneOf": [{"not": {"$dynamicRef": "#a"}}], "enum": [[], 0]}
    expect("the deepest schema", endless, b"[]", TOO_COMPLEX)
    expect("the deepest pattern", {"pattern": "(" * 249 + "a" + ")" * 249}, b'"a"')
    expect("a pattern that calls itself", {"pattern": "^(a(?1)?)$"}, b'"' + b"a" * 1_000_000 + b'"', TOO_COMPLEX)
    expect("2 GiB of nested captures", {"pattern": "(" * 200 + "a+" + ")" * 200 + r"\1"}, text(12), TOO_COMPLEX)
    expect("the most values", {"type": "array"}, b"[" + b'{"a":[]},' * 1_999_999 + b"0]")
    expect("the longest text", {"const": 1}, text(128), TOO_COMPLEX)
    expect("the longest number", {"const": 1}, b"1" * (128 << 20), TOO_COMPLEX)
    expect("a longer request", True, text(128) + b" ", "cannot check")


# --- numbers

VECTORS = json.loads((ROOT / "docs/specification/vectors.json").read_bytes())
WORKER = next(agent for agent in VECTORS["agents"] if agent["name"] == "worker")
SKILL = VECTORS["queue"]
Command = enum.IntEnum("Command", "CALL PROBE SERVE ADD TAKE END RETRY SUPERVISE FAIL PROGRESS FOLLOW STATUS CANCEL")
Event = enum.IntEnum(
    "Event", "PIECE STORED RESTART ACCEPTED FAILED QUEUE SERVING LEASE STOPPED STATUS CANCELLED HEARTBEAT"
)
# The outcomes of a `Program` under an honest relay: of its handles, and then of its lookups.
HONEST = ["SERVING", *["PIECE"] * 4, "QUEUE", "STATUS", "CANCELLED", "overloaded", *["found"] * 3]
# The allocator keeps up to so many bytes of freed blocks, however many agents have closed.
LEAK_BYTES = 2 << 20


class Program:
    """An agent that serves the skill, and uses it in each way."""

    def __init__(self, host: TurnHost, liar: NumberLiar, seed: int) -> None:
        self._host = host
        self._outcomes: dict[int, str] = {}
        self._retries = 2
        host.random.seed(seed)
        host.wall = 1000 * VECTORS["now"]
        host.accept = SimulatedRelay(SKILL, WORKER["agent"], liar).accept
        host.on_events = self._receive
        settings = {"credential": WORKER["credential"], "identity": WORKER["agent"], "api_key": "sk_live_a"}
        self._agent = host.call("agent", api=URL, locate=True, **settings)["agent"]
        self._port = host.call("open_port", agent=self._agent, version=8)["port"]

    def run(self) -> list[str]:
        host = self._host
        serve = self._frame(1, Command.SERVE, SKILL, 8, 5, 5000)
        host.add(In.FRAMES, self._port, serve + self._frame(1, Command.SUPERVISE, 100, 200, 1000))
        host.run(lambda: self._outcomes, 5)
        calls = [(SKILL, "", b"retry"), (SKILL, "key", b"a"), (SKILL, "", b"a"), (f"{SKILL}@{PEER}", "", b"a")]
        for handle, (skill, key, end) in enumerate(calls, 2):
            self._send(handle, Command.CALL, skill, handle % 2, 4000, key)
            self._send(handle, Command.ADD, data=bytes(10_000), is_last=False)
            self._send(handle, Command.ADD, data=end)
        host.run(lambda: len(self._outcomes) == 5, 6)
        self._send(6, Command.PROBE, SKILL, 2000)
        for handle, command in enumerate([Command.STATUS, Command.CANCEL, Command.FOLLOW], 7):
            self._send(handle, command, SKILL, "key", 2000)
        fields = {"agent": self._agent, "name": SKILL, "skill": SKILL.partition("/")[2], "timeout": 2}
        tickets = [host.begin(method, **fields) for method in ("search", "describe", "discover")]
        host.run(lambda: len(self._outcomes) == 9 and len(host.answers) == 3, 4)
        host.call("close_agent", agent=self._agent)
        host.call("close_port", port=self._port)
        lookups = [host.answers.pop(ticket).get("message", "found") for ticket in tickets]
        return [outcome for _, outcome in sorted(self._outcomes.items())] + lookups

    @staticmethod
    def _frame(handle: int, command: Command, *fields: object, data: bytes = b"", is_last: bool = True) -> bytes:
        text = "\0".join(map(str, fields)).encode()
        return FRAME.pack(handle, len(text), len(data), command, 1 if is_last else 0x81, is_last) + text + data

    def _send(self, *parts: object, **piece: object) -> None:
        self._host.add(In.FRAMES, self._port, self._frame(*parts, **piece))

    def _receive(self, frames: bytes) -> None:
        for handle, event, fields, data, is_last in split_events(frames):
            if event == Event.LEASE:
                self._host.add(In.CLAIM, self._port, int(fields[0]).to_bytes(8, "little", signed=True))
            elif event == Event.PIECE and not is_last:
                self._send(handle, Command.TAKE)
            elif handle < 0 and event in (Event.PIECE, Event.FAILED):
                self._answer(handle, data)
            elif handle > 0 and event not in (Event.STORED, Event.RESTART):
                self._outcomes.setdefault(handle, fields[1] if event == Event.FAILED else Event(event).name)

    def _answer(self, lease: int, request: bytes) -> None:
        self._send(lease, Command.PROGRESS, data=b"half")
        self._send(lease, Command.ADD, data=bytes(10_000), is_last=False)
        if request == b"retry" and self._retries:
            self._retries -= 1
            self._send(lease, Command.RETRY)
        else:
            self._send(lease, Command.ADD, data=b"done")


def check_numbers(report: Report, module: pathlib.Path, a: argparse.Namespace) -> None:
    host = TurnHost(module)
    honest = NumberLiar()
    outcomes = Program(host, honest, a.seed).run()
    report.check("all works under an honest relay", outcomes == HONEST, "" if outcomes == HONEST else outcomes)
    lies = [(field, value) for field, edges in honest.fields.items() for value in edges if a.field in ("", field)]
    random.Random(a.seed).shuffle(lies)
    memory = host.instance.memory_bytes
    deadline = time.monotonic() + a.seconds
    told = 0
    for field, value in lies:
        if time.monotonic() > deadline:
            break
        liar = NumberLiar(field, value, a.seed)
        try:
            outcomes = Program(host, liar, a.seed).run()
            problem = len(outcomes) < len(HONEST) and f"a handle has not ended: {outcomes}"
            problem = problem or (host.sockets and "a socket outlives its agent")
        except (TrapError, TimeoutError) as error:
            problem = repr(error)
        told += liar.lies > 0
        if problem:
            report.check(f"{field} = {value}", False, f"{problem}; again: --seed {a.seed} --field '{field}'")
            host = TurnHost(module)
    report.check(f"{told} of {len(lies)} lies about {len(dict(lies))} fields have reached the module", told)
    report.check("the instance still works", Program(host, honest, a.seed).run() == HONEST)
    growth = host.instance.memory_bytes - memory
    report.check("closed agents release their memory", growth <= LEAK_BYTES, f"{growth >> 10} KiB more")


def main(a: argparse.Namespace) -> int:
    report = Report("the module's limits")
    module = pathlib.Path(a.module or os.environ.get("POSTHOUSE_AGENT_MODULE") or BUILT_MODULE)
    if not module.exists():
        return report.absent(f"`ops/dev/module` has not built {module}")
    if a.part in ("", "schemas") and not a.field:
        check_official_suite(report, TurnHost(module))
        check_extremes(report, module)
    if a.part in ("", "numbers"):
        check_numbers(report, module, a)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main(arguments(__doc__, part="", module="", field="", seconds=600, seed=1)))
