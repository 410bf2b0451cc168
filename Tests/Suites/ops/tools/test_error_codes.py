"""The check of error codes sees each way in which the three languages raise one."""

import pathlib
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "ops/dev"))

from error_codes import codes


class ErrorCodes(unittest.TestCase):
    def test_raised_codes_are_found(self) -> None:
        for source in (
            'throw AgentError(\n  .runtime, "new_code", "the call of \\(name) failed")',
            'self.init(.mls, "new_code", text)',
            'fail(call, "new_code", reason, at: now)',
            'events.append(.lost(tag, code: "new_code", reason: "late"))',
            'raise CallError(f"no result ({why})", "new_code") from None',
            'if error.code == "new_code":',
            'throw new PosthouseError(`no result (${why})`, "new_code");',
        ):
            with self.subTest(source):
                self.assertEqual(codes(source), {"new_code"})

    def test_other_literals_are_not_codes(self) -> None:
        self.assertEqual(codes('raise make_error(fields["kind"], fields["code"])\nprint("done")'), set())
