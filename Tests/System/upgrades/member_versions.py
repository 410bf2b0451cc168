#!/usr/bin/env python3
"""An admin of version 0.2.0 shares a channel that requires verified members with agents that have credentials."""

# /// rows
# [member-versions]
# shows = "an admin of 0.2.0 among members with credentials"
# needs = ["release 0.2.0"]
# cores = 1
# seconds = 3600
# ///

import os
import subprocess
import sys

from harness.certified import certified, new_root, verified
from harness.history import released
from harness.package import SOON, Case, run_cases, use_package

ARGUMENTS = use_package(__doc__)


def mixed(case: Case) -> None:
    variables = os.environ | released("0.2.0").variables

    def old(expression: str) -> str:
        """Starts the old agent, and returns what it prints for the expression."""
        text = f"import posthouse\nROOM = {case.room!r}\n"
        text += f"with posthouse.SkytaleClient(**{case.settings('old')!r}) as agent: print({expression})"
        return subprocess.check_output([sys.executable, "-"], input=text, text=True, env=variables, timeout=60).strip()

    root = new_root(case)
    alice, bob, carol = (certified(case, root.create(name), name) for name in ("alice", "bob", "carol"))
    room = alice.create_channel(case.room, SOON)
    room.require_verified(SOON)
    invitation = room.invite_verified()
    old(f"agent.join_with_token(ROOM, {invitation.token!r}, secret={invitation.secret!r})")
    token = room.invite()
    old("agent.open(ROOM).rotate_keys()")
    his = bob.join_with_token(case.room, token, SOON)
    his.rotate_keys(SOON)
    adding = f"add_member({carol.generate_key_package()!r}, fingerprint={carol.fingerprint!r})"
    hers = carol.join_channel(case.room, bytes.fromhex(old(f"agent.open(ROOM).{adding}.hex()")), SOON)
    hers.rotate_keys(SOON)
    with case.client("old") as upgraded:
        upgraded.open(case.room).rotate_keys(SOON)
    old("agent.open(ROOM).send(b'from old')")
    seats = (room, his, hers)
    case.same("all hear it, also after a downgrade", [seat.receive(SOON) for seat in seats], [b"from old"] * 3)
    case.same("it is verified beside them", verified(his), ["alice", "old", "bob", "carol"])
    case.same("the agent that it added verifies credentials", verified(hers), ["alice", "bob", "carol"])
    his.send(b"to old", SOON)
    case.same("it hears a verified sender", old("agent.open(ROOM).receive(20).member.is_verified"), "True")
    kinds = old("[one.kind for one in agent.open(ROOM).member_events()]") + str(room.member_events())
    case.check("no commit was rejected", "forbidden_commit" not in kinds, kinds)


if __name__ == "__main__":
    sys.exit(run_cases("members of two versions", ARGUMENTS, [mixed]))
