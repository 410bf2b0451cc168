#!/usr/bin/env python3
"""Our MLS in groups with other libraries, which come to the same epoch authenticator after each change: mls-rs 0.55
(agentvault-mls-rs-uniffi, and rine for external commits), OpenMLS 0.8 (gbp-stack), mlspp (dave.py). Each side creates,
adds, commits, removes and talks, as far as the other library lets it. Needs the program `mlspeer` in --bin."""

# /// rows
# [mls-peers]
# shows = "our MLS in groups with mls-rs, OpenMLS and mlspp"
# programs = ["mlspeer"]
# seconds = 60
# ///

import json
import os
import pathlib
import shutil
import struct
import sys
import tempfile
import time

import dave
import rine_mls
from gbp_stack import MlsContext
from harness.mls import KEY_PACKAGE, NO_MLS_RS, WELCOME, ExternalSender, Member, client, commit_and_rest, rs, vector
from harness.node import Report, arguments


def with_mls_rs(report: Report, program: pathlib.Path) -> None:
    if rs is None:
        report.skip_part(NO_MLS_RS)
        return
    ours, other = Member(program, b"ours"), client(b"theirs")
    ours.call("create", os.urandom(32))
    _, welcome = ours.merged("add", other.generate_key_package_message().to_bytes())
    group = other.join_group(None, rs.Message.from_bytes(welcome)).group

    def same() -> bool:
        return bool(group.export_secret(b"label", b"context", 32) == ours.exported)

    report.check("mls-rs joins our group", same())
    text = group.encrypt_application_message(b"from mls-rs").to_bytes()
    report.check("we read mls-rs", ours.read(text) == b"from mls-rs")
    got = group.process_incoming_message(rs.Message.from_bytes(ours.answers("encrypt", b"from us")[0]))
    report.check("mls-rs reads us", got.data == b"from us")

    group.process_incoming_message(rs.Message.from_bytes(ours.merged("commit")[0]))
    report.check("mls-rs follows our path", same())
    theirs = group.commit()
    group.process_incoming_message(theirs.commit_message)
    ours.call("receive", theirs.commit_message.to_bytes())
    report.check("we follow the path of mls-rs", same())

    group.process_incoming_message(rs.Message.from_bytes(ours.answers("propose")[0]))
    theirs = group.commit()
    group.process_incoming_message(theirs.commit_message)
    ours.call("receive", theirs.commit_message.to_bytes())
    report.check("mls-rs commits our update", same())

    third = Member(program, b"third")
    added = group.add_members([rs.Message.from_bytes(third.key_package)])
    group.process_incoming_message(added.commit_message)
    ours.call("receive", added.commit_message.to_bytes())
    third.call("join", added.welcome_message.to_bytes())
    report.check("we join by a Welcome of mls-rs", third.authenticator == ours.authenticator and same())
    removed = ours.merged("remove", bytes([1]))[0]
    third.call("receive", removed)
    group.process_incoming_message(rs.Message.from_bytes(removed))
    report.check("a removed member is out", third.authenticator == ours.authenticator and ours.members == 2)
    ours.end()
    third.end()


def with_rine(report: Report, program: pathlib.Path) -> None:
    """Joins without an invitation, by a commit from outside."""
    folder = tempfile.mkdtemp(prefix="posthouse-rine-")

    def theirs(name: str) -> rine_mls.MlsClient:
        return rine_mls.MlsClient(f"{folder}/{name}", os.urandom(32), rine_mls.CIPHER_SUITE_CLASSICAL)

    # The library writes a mark before its messages.
    mark = bytes([rine_mls.APP_MESSAGE_TAG])

    def talk(group: rine_mls.MlsGroup, member: Member) -> bool:
        sent = member.read(group.encrypt_application_message(b"from rine").removeprefix(mark))
        got = group.decrypt_application_message(mark + member.answers("encrypt", b"from us")[0])
        return sent == b"from rine" and got.envelope == b"from us"

    ours, second = Member(program, b"ours"), Member(program, b"second")
    try:
        ours.call("create", os.urandom(32))
        group = theirs("a").join_by_external_commit(ours.answers("info")[0])
        ours.call("receive", group.last_commit().commit)
        report.check("rine joins our group from outside", ours.members == 2 and talk(group, ours))
        commit = second.merged("external", group.group_info())[0]
        ours.call("receive", commit)
        group.apply_commit(commit)
        same = second.authenticator == ours.authenticator
        report.check("we join by a GroupInfo of rine", same and talk(group, second))
    finally:
        ours.end()
        second.end()
        shutil.rmtree(folder, ignore_errors=True)


def openmls_authenticator(member: MlsContext) -> bytes:
    """From the state that OpenMLS exports: JSON by names, with the number of bytes between them."""
    state = bytes(member.export_state())
    group = ",".join(str(byte) for byte in member.group_id)
    entry = state[state.index(b'EpochSecrets{"value":{"vec":[' + group.encode() + b"]}}") :]
    secrets = entry[entry.index(b'{"init_secret"') :].decode(errors="replace")
    return bytes(json.JSONDecoder().raw_decode(secrets)[0]["epoch_authenticator"]["secret"]["value"]["vec"])


def with_openmls(report: Report, program: pathlib.Path) -> None:
    ours = Member(program, b"ours")
    founder, late = MlsContext.create("founder"), MlsContext.create("late")
    _, welcome = founder.invite_full(ours.key_package.removeprefix(KEY_PACKAGE))
    founder.finalize_commit()
    ours.call("join", welcome)
    ours.call("public", "no")

    def same(*others: MlsContext) -> bool:
        return {openmls_authenticator(one) for one in others} == {ours.authenticator}

    report.check("we join a group of OpenMLS", same(founder))
    commit, welcome = founder.invite_full(late.export_key_package())
    founder.finalize_commit()
    ours.call("receive", commit)
    late.accept_welcome(welcome)
    report.check("we follow its encrypted commit", same(founder, late))

    def follow(commit: bytes, *others: MlsContext) -> None:
        for one in others:
            one.process_message(commit)
            one.finalize_commit()

    follow(ours.merged("commit")[0], founder, late)
    report.check("OpenMLS follows our path", same(founder, late))
    # OpenMLS gives key packages that begin in this second, and refuses them in others' hands until it is over.
    newest = MlsContext.create("newest")
    package = KEY_PACKAGE + newest.export_key_package().removeprefix(KEY_PACKAGE)
    time.sleep(1)
    commit, welcome = ours.merged("add", package)
    follow(commit, founder, late)
    newest.accept_welcome(welcome)
    report.check("OpenMLS joins by our Welcome", same(founder, late, newest))
    commit = founder.remove_member(2)
    founder.finalize_commit()
    ours.call("receive", commit)
    follow(commit, newest)
    report.check("we follow its removal", same(founder, newest) and ours.members == 3)
    follow(ours.merged("remove", bytes([3]))[0], founder)
    report.check("OpenMLS follows our removal", same(founder) and ours.members == 2)
    ours.end()


class Dave:
    """A member that runs mlspp, in the profile of Discord's calls: an external sender proposes who comes and goes."""

    everybody = {"1", "2", "3"}

    def __init__(self, number: int, group: bytes, delivery: ExternalSender) -> None:
        self.session = dave.Session(lambda *words: print("    mlspp:", *words))
        self.session.init(1, int.from_bytes(group, "big"), str(number), dave.SignatureKeyPair.generate(1))
        self.session.set_external_sender(delivery.description)
        self.key_package = self.session.get_marshalled_key_package()

    def commit(self, proposal: bytes) -> tuple[bytes, bytes]:
        """Its commit of a proposal and, without the head of a message, a Welcome; not yet accepted."""
        made = self.session.process_proposals(b"\0" + vector(proposal), self.everybody)
        assert made, "mlspp does not take the proposal"
        return commit_and_rest(made)

    def follow(self, commit: bytes) -> None:
        self.session.process_commit(commit)

    def join(self, welcome: bytes) -> None:
        self.session.process_welcome(welcome.removeprefix(WELCOME), self.everybody)

    @property
    def authenticator(self) -> bytes | None:
        return self.session.get_last_epoch_authenticator()


def with_mlspp(report: Report, program: pathlib.Path) -> None:
    group = os.urandom(8)
    delivery = ExternalSender(group)
    ours = Member(program, struct.pack(">Q", 2), suite=2)
    first, third = Dave(1, group, delivery), Dave(3, group, delivery)

    def same(*others: Dave) -> bool:
        return {one.authenticator for one in others} == {ours.authenticator}

    commit, welcome = first.commit(delivery.add(0, ours.key_package))
    first.follow(commit)
    ours.call("join", WELCOME + welcome)
    report.check("we join a group of mlspp", same(first))
    proposal = delivery.add(1, third.key_package)
    ours.call("receive", proposal)
    commit, welcome = first.commit(proposal)
    first.follow(commit)
    ours.call("receive", commit)
    third.join(welcome)
    report.check("we follow its commit of a proposal from outside", same(first, third))
    proposal = delivery.remove(2, 2)
    ours.call("receive", proposal)
    first.commit(proposal)  # too late: ours is accepted
    first.follow(ours.merged("commit")[0])
    report.check("mlspp follows our removal", same(first) and ours.members == 2)
    again = Dave(3, group, delivery)
    proposal = delivery.add(3, again.key_package)
    ours.call("receive", proposal)
    first.commit(proposal)
    commit, welcome = ours.merged("commit")
    first.follow(commit)
    again.join(welcome)
    report.check("mlspp joins by our Welcome", same(first, again))
    ours.end()


def main() -> int:
    a = arguments(__doc__)
    report = Report("MLS with other libraries")
    program = pathlib.Path(a.bin) / "mlspeer"
    for part in (with_mls_rs, with_rine, with_openmls, with_mlspp):
        part(report, program)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
