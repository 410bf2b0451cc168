"""The port's table, and the code that is generated from it."""

import json
import re
import runpy
import sys
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
sys.path.insert(0, str(ROOT / "ops/dev"))
import gen_port  # noqa: E402

TEXT = (ROOT / "Proto/port.json").read_text()
TABLE = gen_port.load(TEXT)
# The frames of version 6 in the order of their codes. C programs have these positions compiled in.
RELEASED_COMMANDS = [
    "call queue mode timeout key traceparent tracestate",
    "probe queue timeout cancel_key",
    "serve queue concurrency attempts lease keep idle_life requires_verified callers",
    "add",
    "take",
    "end grace",
    "retry after",
]
RELEASED_EVENTS = [
    "piece",
    "stored pieces",
    "restart",
    "accepted",
    "failed kind code remedy",
    "queue exists workers",
    "serving fingerprint",
    "lease handle id caller_name caller_tenant caller_fingerprint is_verified attempt timeout traceparent tracestate",
    "stopped",
]


class PortTable(unittest.TestCase):
    def test_generated_files_are_fresh(self):
        for name, text in gen_port.generate(TABLE).items():
            self.assertEqual((ROOT / name).read_text(), text, f"{name} is stale: run ops/dev/regen")

    def test_released_frames_keep_their_codes_and_positions(self):
        for enum, released in ((TABLE.commands, RELEASED_COMMANDS), (TABLE.events, RELEASED_EVENTS)):
            found = {
                member.code: " ".join([member.name, *(field.name for field in member.fields if not field.since)])
                for member in enum.members
                if not member.since
            }
            self.assertEqual(found, dict(enumerate(released, 1)))

    def test_forms_are_those_inside_the_encryption(self):
        source = (ROOT / "Agent/AgentBase/Values/Payload.swift").read_text()
        found = re.findall(r"(?:case|static let) (\w+?)(?:Bits)?(?:: UInt8)? = (\d\w*)", source)
        (forms,) = (enum for enum in TABLE.others if enum.name == "form")
        # A worker's address never passes the port as a piece.
        found.remove(("address", "6"))
        self.assertEqual({name: int(code, 0) for name, code in found}, {form.name: form.code for form in forms.members})

    def test_a_field_that_would_shift_others_is_refused(self):
        for change in ({"since": 7}, {"type": "texts"}, {"type": "unknown"}):
            source = json.loads(TEXT)
            source["commands"][0]["fields"][0].update(change)
            with self.assertRaises(ValueError):
                gen_port.load(json.dumps(source))

    def test_python_writes_and_reads_fields(self):
        frames = runpy.run_path(str(ROOT / "python/posthouse/_backend/frames.py"))
        encoded = frames["encode_serve"](queue="a/b", concurrency=2, lease_ms=9, callers=["c", "d"])
        self.assertEqual(encoded.split(b"\0"), b"a/b 2 0 9 0 0 1 c d".split())
        with self.assertRaises(ValueError):
            frames["encode_call"](key="a\0b")
        event = frames["QueueEvent"](b"\0".join([b"1", b"3", b"", b"3", b"a field of a later version"]))
        self.assertEqual((event.exists, event.workers), (True, 3))
