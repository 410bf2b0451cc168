"""Checks Tests/System/specclient against the specification's vectors. A function checks one case of its own section."""

import json

from harness.node import ROOT
from specclient import forms
from specclient import notation as n
from specclient.credentials import Credential
from specclient.errors import CallError, Invalid
from specclient.queue_keys import Keyring
from specclient.schema import CallHead, Frame, QueueKey, QueuePiece, Response, decode, encode
from specclient.sealing import CallKeys, CallSession, ResultReader
from specclient.sealing import call_keys as derive_call_keys
from specclient.session import Transfers
from specclient.trust import KeyChecker, RequestReader

VECTORS = json.loads((ROOT / "docs/specification/vectors.json").read_text())
NOW = VECTORS["now"]
QUEUE = VECTORS["queue"]
SKILL = QUEUE.split("/")[1]
unhex = bytes.fromhex


def named(section, name):
    return next(case for case in VECTORS[section] if case["name"] == name)


def credential_of(name):
    agent = named("agents", name)
    return Credential(agent["credential"], agent["agent"])


def keyring_of(name):
    key = decode(QueueKey, unhex(named("queue_keys", name)["key"]))
    keyring = Keyring(credential_of(name), SKILL)
    keyring.update([key])
    return keyring, key


def sealed(pieces):
    return [QueuePiece(index=index, data=unhex(one["data"]), last=one.get("last")) for index, one in enumerate(pieces)]


def opened(pieces, repeat=1):
    return [forms.Piece(piece["form"], unhex(piece.get("data", "")) * repeat) for piece in pieces]


def signatures(case):
    return n.sign(unhex(case["private"]), n.labelled(case["label"], bytes(case["length"]))).hex() == case["signature"]


def exports(case):
    private = unhex(case["private"])
    encapsulated = unhex(case["encapsulated"])
    secret = n.import_secret(private, encapsulated, case["label"])
    exported = n.export_secret(n.dh_public(private), case["label"], unhex(case["ephemeral"]))
    return exported == (encapsulated, secret) and secret.hex() == case["secret"]


def agents(case):
    credential = credential_of(case["name"])
    return all(
        credential.caller_secret(leaf["generation"]).hex() == leaf["agent"]
        and (not leaf.get("skill") or credential.queue_secret(SKILL, leaf["generation"]).hex() == leaf["skill"])
        for leaf in case["leaves"]
    )


def invalid_credentials(case):
    try:
        Credential(case["credential"])
    except Invalid:
        return True
    return False


def queue_keys(case):
    keyring, key = keyring_of(case["name"])
    unwrapped = keyring.unwrapped[key.id]
    found = [keyring.identity, n.dh_public(unwrapped.agreement_private), unwrapped.private]
    return found == [unhex(case[name]) for name in ("identity", "agreement_key", "private")]


def key_checks(case):
    checker = KeyChecker(credential_of(case["caller"]), QUEUE)
    if case.get("after"):
        keyring, key = keyring_of(case["after"])
        checker.check(keyring.identity, key, NOW)
    return checker.check(unhex(case["identity"]), decode(QueueKey, unhex(case["key"])), NOW)


def call_keys(case):
    expected = CallKeys(unhex(case["id"]), list(map(unhex, case["result_keys"])), unhex(case["digest_key"]))
    return derive_call_keys(credential_of(case["caller"]), case["address"], case["text"]) == expected


def requests(case):
    keyring, key = keyring_of(case["worker"])
    first, *later = sealed(case["pieces"])
    lease = Response(id=unhex(case["id"]), key_id=key.id, tenant=case["tenant"], agent=case["agent"], piece=first)
    try:
        reader = RequestReader(keyring, lease, NOW)
        for piece in later:
            reader.add(piece)
    except Invalid:
        return case["verdict"] == "rejected"
    return (
        case["verdict"] == ("verified" if reader.is_verified else "unverified")
        and reader.head == decode(CallHead, unhex(case["head"]))
        and reader.pieces == opened(case["opened"])
    )


def results(case):
    reader = ResultReader(CallKeys(unhex(case["id"]), [unhex(case["result_key"])]))
    for piece in sealed(case["pieces"]):
        reader.add(piece)
    return reader.pieces == opened(case.get("opened", []))


def failures(case):
    error = forms.read_failure(unhex(case["data"]))
    return all(getattr(error, name) == case[name] for name in ("code", "type", "json", "text"))


def digests(case):
    return forms.digest(unhex(case["digest_key"]), opened(case["pieces"], case["repeat"])) == int(case["digest"], 16)


def session_frames(case):
    fields = {name: value for name, value in case.items() if name not in ("name", "frame", "data")}
    return encode(Frame(data=unhex(case.get("data", "")), **fields)).hex() == case["frame"]


def session_streams(case):
    transfers = Transfers()
    messages = []
    for text in case["frames"]:
        frame = decode(Frame, unhex(text))
        if (message := transfers.add(frame)) is not None:
            messages.append({"attachment": frame.attachment, "data": message.hex()})
    return (messages, transfers.received) == (case.get("messages"), case.get("acknowledged"))


def seals_the_same_bytes():
    case = named("requests", "one piece")
    given = case["session"]
    keys = map(unhex, [given["process_key"], given["export"]["ephemeral"], given["authentication"]["ephemeral"]])
    _, key = keyring_of(case["worker"])
    agreement_key = unhex(named("queue_keys", case["worker"])["agreement_key"])
    session = CallSession(credential_of("caller"), QUEUE, key, agreement_key, lambda _: next(keys))
    head = decode(CallHead, unhex(case["head"]))
    for computed in ("agent", "public_key", "signature", "proof", "agreement"):
        head.ClearField(computed)
    fields = {field.name: value for field, value in head.ListFields()}
    return session.seal(unhex(case["id"]), opened(case["opened"]), **fields) == sealed(case["pieces"])


def concerns_the_client(case):
    """The client leaves out lanes, plain API keys and imported secrets."""
    actor = case.get("caller") or case.get("worker") or case["name"]
    return not case.get("lane") and actor not in ("plain", "imported")


def passes(check, case):
    try:
        return check(case) and not case.get("error")
    except CallError as error:
        return error.code == case.get("error")
    except Invalid:
        return bool(case.get("error"))


def check_vectors(report):
    keys = [signatures, exports, agents, invalid_credentials, queue_keys, key_checks, call_keys]
    messages = [requests, results, failures, digests, session_frames, session_streams]
    for check in keys + messages:
        cases = list(filter(concerns_the_client, VECTORS[check.__name__]))
        failed = [case["name"] for case in cases if not passes(check, case)]
        report.check(f"{len(cases)} vectors of {check.__name__}", cases and not failed, ", ".join(failed))
    report.check("a sealed request equals its vector", seals_the_same_bytes())
