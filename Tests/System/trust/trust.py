#!/usr/bin/env python3
"""Members of a channel have tenants, roles and keys; guests get in and out; used keys leave an agent's directory.

Roles bind even a modified library, and a guest cannot take another member's name. Only a verified admin verifies
keys. An invitation is limited to its role, uses and expiry. A removed member loses its keys and its grant. A stolen
directory reveals no old messages. `protection()` names the members on older SDKs."""

# /// rows
# [trust]
# shows = "members' tenants, roles and keys; guests' grants; used keys leave the directory"
# tier = "ci"
# pages = true
# seconds = 180
# ///

import asyncio
import ctypes
import hashlib
import math
import os
import pathlib
import pickle
import shutil
import struct
import sys
import time
import urllib.parse
from typing import Any

from harness.api_proxy import ApiProxy, Request
from harness.certified import certified, new_root, verified
from harness.node import Node, poll
from harness.package import SOON, Case, await_event, code_of, member, run_cases, use_package
from harness.skytale_pair import Peer

# The secrets of a message that was read are gone after so many seconds.
ERASED = 10


def facts(one: Any) -> tuple[object, ...] | None:  # noqa: ANN401
    return one and (one.tenant, one.name, one.role, one.is_verified)


def may_use(case: Case, key: str) -> bool:
    """Whether the relay lets this key's tenant use the case's channel."""
    path = "/v1/channels/" + urllib.parse.quote(case.room, safe="")
    with ApiProxy(case.relay.api_url) as api:
        return api.forward(Request("GET", path, f"Bearer {key}", None))[0] == 200


# --- names and keys ------------------------------------------------------------------------------


def same_name(case: Case) -> None:
    tenant, key = case.new_tenant("globex")
    room = case.client("alice").create_channel(case.room, SOON)
    own = case.client("assistant").join_with_token(case.room, room.invite(), SOON)
    guest = case.guest("assistant", key).join_with_token(case.room, room.invite(), SOON)
    label = f"{tenant}/assistant"
    case.same("two tenants' assistants are two members", room.members(), ["alice", "assistant", label])
    own.send(b"own", SOON)
    guest.send(b"guest", SOON)
    senders = [(one.sender, one.member.tenant) for one in (room.receive(SOON), room.receive(SOON))]
    case.same("and two senders", senders, [("assistant", "acme"), (label, tenant)])
    room.remove_member("assistant", SOON)
    case.same("the guest does not inherit the name", room.members(), ["alice", label])


def lost_directory(case: Case) -> None:
    room = case.client("alice").create_channel(case.room, SOON)
    with case.client("bob") as bob:
        bob.join_with_token(case.room, room.invite_verified(), SOON)
    again = case.client("bob-again", identity="bob")
    again.join_with_token(case.room, room.invite(), SOON)
    event = await_event(room, "key_changed", "bob")
    case.check("a new key under an old name is an event", event and bob.fingerprint in event.detail, event)
    found = [(one.name, one.fingerprint, one.is_verified) for one in room.roster()[1:]]
    case.same("it has the seat, but is not verified", found, [("bob", again.fingerprint, False)])


def message_forms(case: Case) -> None:
    from posthouse import Envelope, Protocol
    from posthouse._backend import native
    from posthouse._channels.message import as_json
    from posthouse.integrations.slim import SLIMAdapter

    alice, bob, carol = case.manager("alice"), case.manager("bob"), case.client("carol")
    alice.create(case.room)
    invitation = alice.invite_verified(case.room, max_uses=2)
    bob.join_with_token(case.room, invitation.token, SOON, secret=f" {invitation.secret}\n")
    seat = carol.join_with_token(case.room, invitation, SOON)
    sender = alice.roster(case.room)[0]
    case.same("a fingerprint is the key's SHA-256", hashlib.sha256(sender.key).hexdigest(), alice.fingerprint)
    case.check("an invitation does not print its secret", invitation.secret not in repr(invitation))
    forms = {"text": bob.receive, "envelope": bob.receive_envelopes, "SLIM": SLIMAdapter(bob).receive}
    for form, receive in forms.items():
        alice.send_envelope(case.room, Envelope(Protocol.SLIM, "application/json", b"{}"))
        case.same(f"a message as {form} has its member", receive(case.room, SOON)[0].member, sender)
    message = [seat.receive(SOON) for _ in forms][-1]
    copies = [message, pickle.loads(pickle.dumps(message)), as_json(message, case.room)]
    case.same("so have bytes, a pickle and JSON", [one.member for one in copies], [sender] * 3)

    bob.close()
    order = ["alice", "alice", "carol", "alice", "carol", "carol"]
    for name in order:
        alice.send(case.room, name) if name == "alice" else seat.send(name.encode(), SOON)
    with case.client("bob") as again:
        channel = again.open(case.room)
        case.same("each message of a batch has its own", [channel.receive(SOON).member.name for _ in order], order)

    raw = case.client("bob").open(case.room)
    place = alice.send(case.room, "old")
    take = native._library.posthouse_take
    take.restype, take.argtypes = ctypes.c_int64, [ctypes.c_int64, ctypes.c_int32]
    call = native.NativeCall(take(raw.orders.number, 1))
    call.finish(time.monotonic() + SOON)
    wanted = struct.pack("<QI5sI3s", place, 5, b"alice", 3, b"old")
    case.same("posthouse_take keeps its released form", call.answer().data, wanted)


# --- roles ---------------------------------------------------------------------------------------


def roles(case: Case) -> None:
    tenant, key = case.new_tenant("globex")
    alice = case.client("alice")
    room = alice.create_channel(case.room, SOON)
    own = case.client("bob").join_with_token(case.room, room.invite(), SOON)
    guest = case.guest("gina", key).join_with_token(case.room, room.invite(), SOON)
    wanted = [("acme", "alice", "admin", True), ("acme", "bob", "admin", False), (tenant, "gina", "member", False)]
    case.same("the tenant's agents are admins, and a guest is a member", list(map(facts, room.roster())), wanted)
    package = case.client("dave").generate_key_package()
    calls = {
        "remove the founder": lambda: guest.remove_member("alice", SOON),
        "add": lambda: guest.add_member(package, SOON),
        "invite": lambda: guest.invite(timeout=SOON),
        "invite with a secret": lambda: guest.invite_verified(timeout=SOON),
        "promote itself": lambda: guest.set_role("gina", "admin", SOON),
        "require verified members": lambda: guest.require_verified(SOON),
        "close the channel": lambda: guest.close_for_all(SOON),
    }
    for what, call in calls.items():
        case.same(f"a member cannot {what}", code_of(call), "not_admin")
    guest.rotate_keys(SOON)
    guest.send(b"still here", SOON)
    case.same("it updates its keys and sends", [room.receive(SOON), own.receive(SOON)], [b"still here"] * 2)

    room.set_role("bob", "member", SOON)
    case.same(
        "a demotion is an event", facts(await_event(own, "role_changed").member), ("acme", "bob", "member", False)
    )
    case.same("and takes the rights away", code_of(own.remove_member, "gina", SOON), "not_admin")
    room.set_role("gina", "admin", SOON)
    await_event(guest, "role_changed", "gina")
    guest.remove_member("bob", SOON)
    case.check("a promoted guest removes a member", await_event(room, "removed", "bob"), room.member_events())
    room.send(b"after", SOON)
    case.same("who reads nothing more", code_of(own.receive, SOON), "not_member")


def events(case: Case) -> None:
    alice, bob = case.client("alice"), case.client("bob")
    room = alice.create_channel(case.room, SOON)
    seat = bob.join_with_token(case.room, room.invite(), SOON)
    room.verify_member("bob", bob.fingerprint.upper(), SOON)
    room.set_role("bob", "member", SOON)
    await_event(seat, "role_changed")
    seat.leave(SOON)
    last = await_event(room, "left")
    all_events = room.member_events()
    found = [(one.kind, one.member.name) for one in all_events if one.member]
    case.same("events come in order", found, [(kind, "bob") for kind in ("joined", "verified", "role_changed", "left")])
    began = time.monotonic()
    case.check("a wait ends empty", room.member_events(last.number, 0.3) == [] and time.monotonic() - began >= 0.3)
    alice.close()
    case.same("they outlive a restart", case.client("alice").open(case.room).member_events(), all_events)


def any_admin(case: Case) -> None:
    alice = case.client("alice")
    room = alice.create_channel(case.room, SOON)
    seat = case.client("bob").join_with_token(case.room, room.invite_verified(), SOON)
    token, invitation = room.invite(), room.invite_verified()
    alice.close()
    case.client("carol").join_with_token(case.room, token, 3 * SOON)
    # Carol is unverified and lacks the secret, but may hold the request for some turns.
    last = case.client("dave").join_with_token(case.room, invitation, 3 * SOON)
    wanted = [("alice", True), ("bob", True), ("carol", False), ("dave", True)]
    for channel in (seat, last):
        case.same("another admin admits", [(one.name, one.is_verified) for one in channel.roster()], wanted)


# --- verified members ----------------------------------------------------------------------------


def invitation_terms(case: Case) -> None:
    (tenant, key), (_, other_key) = case.new_tenant("globex"), case.new_tenant("initech")
    room = case.client("alice", requires_verified=True).create_channel(case.room, SOON)
    case.check("the agent's setting makes the channel require", room.protection().requires_verified)
    gina, ivan = case.guest("gina", key, requires_verified=True), case.guest("ivan", other_key)
    refused = code_of(ivan.join_with_token, case.room, room.invite_verified(tenant), SOON)
    case.check("an invitation is for one tenant", refused in ("forbidden", "not_found"), refused)
    invitation = room.invite_verified(tenant, "admin")
    seat = gina.join_with_token(case.room, invitation, SOON)
    wanted = [("acme", "alice", "admin", True), (tenant, "gina", "admin", True)]
    case.same("it fixes the role, and verifies both sides", list(map(facts, seat.roster())), wanted)
    refused = code_of(case.guest("greg", key).join_with_token, case.room, invitation, SOON)
    case.check("and its uses", refused in ("forbidden", "not_found"), refused)
    bob = case.client("bob")
    case.same("a bare key is refused", code_of(room.add_member, bob.generate_key_package(), SOON), "unverified_member")
    welcome = room.add_member(bob.generate_key_package(), SOON, role="member", fingerprint=bob.fingerprint)
    case.same("one with its fingerprint is not", facts(member(room, "bob")), ("acme", "bob", "member", True))
    case.check("the joiner has no proof", not member(bob.join_channel(case.room, welcome), "alice").is_verified)


def fingerprints(case: Case) -> None:
    alice, bob, carol = case.client("alice"), case.client("bob"), case.client("carol", requires_verified=True)
    room = alice.create_channel(case.room, SOON)
    bob.join_with_token(case.room, room.invite(), SOON)
    case.same("an unverified member prevents requiring", code_of(room.require_verified, SOON), "unverified_member")
    wrong = code_of(room.verify_member, "bob", carol.fingerprint, SOON)
    case.check("a wrong fingerprint verifies nobody", wrong and not member(room, "bob").is_verified, wrong)
    room.verify_member("bob", bob.fingerprint, SOON)
    room.require_verified(SOON)
    case.check("the right one does", member(room, "bob").is_verified and room.protection().requires_verified)
    alice.trust("carol", "acme", carol.fingerprint)
    welcome = room.add_member(carol.generate_key_package(), SOON)
    case.same(
        "a strict agent refuses a stranger's Welcome",
        code_of(carol.join_channel, case.room, welcome),
        "unverified_welcome",
    )
    carol.trust("alice", "acme", alice.fingerprint)
    seat = carol.join_channel(case.room, welcome)
    case.same("and takes that of a trusted key", [one.is_verified for one in seat.roster()], [True] * 3)


def in_asyncio(case: Case) -> None:
    from posthouse import aio

    async def talk() -> None:
        alice, bob, carol = (aio.Client(case.client(name)) for name in ("alice", "bob", "carol"))
        room = await alice.create_channel(case.room, SOON)
        await room.require_verified(SOON)
        after = max((one.number for one in await room.member_events()), default=0)
        waiting = asyncio.create_task(room.member_events(after, None))
        seat = await bob.join_with_token(case.room, await room.invite_verified(role="member"), SOON)
        case.same("a task waits for an event", (await asyncio.wait_for(waiting, SOON))[0].kind, "joined")
        await seat.send(b"x", SOON)
        case.same("and gets members", facts((await room.receive(SOON)).member), ("acme", "bob", "member", True))
        await room.set_role("bob", "admin", SOON)
        await room.verify_member("bob", bob.fingerprint, SOON)
        await alice.trust("carol", "acme", carol.fingerprint)
        await room.add_member(await carol.generate_key_package(), SOON, role="member")
        found = [one.role for one in await room.roster()], (await room.protection()).requires_verified
        case.same("and changes roles", found, (["admin", "admin", "member"], True))

    asyncio.run(talk())


def bad_input(case: Case) -> None:
    from posthouse import Invitation

    alice, bob = case.client("alice"), case.client("bob")
    room = alice.create_channel(case.room, SOON)
    token, secret = vars(room.invite_verified()).values()
    package, join = bob.generate_key_package(), bob.join_with_token
    calls = {
        "an unknown role": ("ValueError", lambda: room.set_role("alice", "owner")),
        "a role for nobody": ("not_found", lambda: room.set_role("nobody", "admin", SOON)),
        "a blank secret": ("ValueError", lambda: join(case.room, token, secret=" ")),
        "an Invitation without a secret": ("TypeError", lambda: join(case.room, Invitation(token, None))),
        "two secrets": ("TypeError", lambda: join(case.room, Invitation(token, secret), secret=secret)),
        "a secret that is cut short": ("bad_request", lambda: join(case.room, token, secret=secret[:-1])),
        "a secret in the token's place": ("bad_request", lambda: join(case.room, secret)),
        "a blank fingerprint": ("ValueError", lambda: room.add_member(package, fingerprint="")),
        "a fingerprint as bytes": ("TypeError", lambda: room.add_member(package, fingerprint=b"ab")),
        "a short fingerprint": ("bad_request", lambda: alice.trust("bob", "acme", "abcd")),
        "a tenant that is none": ("bad_request", lambda: room.add_member(package, SOON, tenant="a/b")),
        "an invitation without uses": ("bad_request", lambda: room.invite_verified(max_uses=0)),
        "an invitation that has expired": ("bad_request", lambda: room.invite_verified(ttl=-1)),
        "a negative event number": ("ValueError", lambda: room.member_events(-1)),
        "an interval of 0": ("ValueError", lambda: case.client("x", key_update_interval=0)),
        "an interval under a second": ("bad_request", lambda: case.client("x", key_update_interval=0.1)),
        "an interval of NaN": ("ValueError", lambda: case.client("x", key_update_interval=math.nan)),
        "in C, a number as fingerprint": ("bad_request", room.orders._request("add", id, package, fingerprint=5).run),
        "in C, an unknown role": ("bad_request", room.orders._request("invite_verified", id, role="owner").run),
    }
    for what, (wanted, call) in calls.items():
        case.same(f"{what} is refused", code_of(call), wanted)
    case.same("none of them has added anybody", room.members(), ["alice"])


# --- credentials ---------------------------------------------------------------------------------


def credentials(case: Case) -> None:
    tenant, _ = case.new_tenant("globex")
    acme, globex = new_root(case), new_root(case, tenant)
    alice = certified(case, acme.create("alice", "--trust", f"{tenant}={globex.fingerprint}"), "alice")
    room = alice.create_channel(case.room, SOON)
    room.require_verified(SOON)
    token = room.invite()
    refused = code_of(case.client("plain").join_with_token, case.room, token, SOON)
    case.same("the token admits no agent without a credential", refused, "unverified_member")
    refused = code_of(certified(case, globex.create("greg"), "greg").join_with_token, case.room, token, SOON)
    case.same("nor one that does not trust the channel's tenant", refused, "unverified_welcome")
    hers = globex.create("gina", "--trust", f"acme={acme.fingerprint}")
    his = acme.create("replicated")
    for replica in (1, 2):
        seat = certified(case, hers, "gina", replica).join_with_token(case.room, token, SOON)
        token = room.invite()
        agent = certified(case, his, "replicated", replica, requires_verified=True)
        agent.offer_key_packages()
        room.remove_member("replicated", SOON)
        room.add_agent("replicated", timeout=SOON)
        own = agent.join_added(case.room, SOON)
        own.send(b"in", SOON)
        case.check(f"replica {replica} is a verified sender", seat.receive(SOON).member.is_verified)
        case.same("and all are verified", list(map(verified, (room, seat, own))), [["alice", "gina", "replicated"]] * 3)
    case.check("no key counts as changed", all(one.kind != "key_changed" for one in room.member_events()))
    case.same("the guest is a member", facts(member(room, "gina")), (tenant, "gina", "member", True))
    alice.trust("replicated", "acme", agent.fingerprint)
    package = certified(case, his, "replicated", 3).generate_key_package()
    case.same("a given fingerprint outranks a credential", code_of(room.add_member, package, SOON), "key_changed")


def withdrawn_trust(case: Case) -> None:
    from posthouse import BlockingAgent

    root = new_root(case)
    directory = case.settings("alice")["data_dir"]
    alice = case.enter_context(BlockingAgent(credential=root.create("alice"), data_dir=directory))
    room, stolen = alice.create_channel(case.room, SOON), root.create("bob")
    bob, carol = certified(case, stolen, "bob"), case.client("carol")
    bob.join_with_token(case.room, room.invite(), SOON)
    room.add_member(carol.generate_key_package(), SOON, fingerprint=carol.fingerprint)
    case.same("a credential and a pin verify", verified(room), ["alice", "bob", "carol"])
    alice.distrust(root.show(stolen)["fingerprint"])
    alice.distrust(carol.fingerprint)
    case.same("until they are distrusted", verified(room), ["alice"])
    for name, agent in (("bob", bob), ("carol", carol)):
        case.check(f"{name} is reported", await_event(room, "protection_changed", name))
        room.remove_member(name, SOON)
        refused = code_of(room.add_member, agent.generate_key_package(), SOON, fingerprint=agent.fingerprint)
        case.same("and is not added again", refused, "unverified_member")
    theirs = carol.create_channel(f"{case.room}-2", SOON)
    refused = code_of(alice.join_channel, theirs.name, theirs.invite_verified(), SOON)
    case.same("a distrusted admin's Welcome is refused", refused, "unverified_welcome")


def credentials_at_a_peer(case: Case) -> None:
    """Both clusters have a tenant acme, each with its own root."""
    from posthouse import BlockingAgent

    programs = os.path.dirname(os.environ["POSTHOUSED"])
    sides = {"host": "away", "away": "host"}
    nodes = {side: case.enter_context(Node(programs, extra=["--registry", "127.0.0.1:0"])) for side in sides}
    cards = {side: nodes[side].posthouse("federation", "card", f"{side}.example").stdout for side in sides}
    roots = {side: new_root(case) for side in sides}
    agents = {}
    for side, other in sides.items():
        node = nodes[side]
        node.posthouse("federation", "add", cards[other])
        line = roots[side].create(side, "--no-key", "--trust", f"acme@{other}.example={roots[other].fingerprint}")
        key, directory = node.create_tenant("acme"), f"{node.home}/agent"
        agent = BlockingAgent(side, f"http://{node.http}", key, credential=line, data_dir=directory)
        agents[side] = case.enter_context(agent)
    for kind in ("ordinary", "required"):
        room = agents["host"].create_channel(f"{case.room}-{kind}", SOON)
        if kind == "required":
            room.require_verified(SOON)
        seat = agents["away"].join_channel(f"{room.name}@host.example", room.invite(), SOON)
        case.same(f"{kind}: a peer's agent is verified", list(map(verified, (room, seat))), [["host", "away"]] * 2)
        case.same("as a guest", facts(room.roster()[1]), ("acme@away.example", "away", "member", True))


# --- guests and older members --------------------------------------------------------------------


def guest_grants(case: Case) -> None:
    tenant, key = case.new_tenant("globex")
    room, gina = case.client("alice").create_channel(case.room, SOON), case.guest("gina", key)
    gina.offer_key_packages(public=True)
    case.check("another tenant has no access", not may_use(case, key))
    room.add_agent("gina", tenant, SOON)
    gina.join_added(case.room, SOON).send(b"in", SOON)
    case.same("an added guest comes in", facts(room.receive(SOON).member), (tenant, "gina", "member", False))
    greg = case.guest("greg", key).join_with_token(case.room, room.invite(), SOON)
    room.remove_member("gina", SOON)
    greg.send(b"on", SOON)
    case.check("removing it leaves its colleague's grant", room.receive(SOON) == b"on" and may_use(case, key))
    room.remove_member("greg", SOON)
    case.check("the grant ends with the last guest", poll(SOON, lambda: not may_use(case, key), 0.2))


def removed_while_down(case: Case) -> None:
    tenant, key = case.new_tenant("globex")
    room = case.client("alice").create_channel(case.room, SOON)

    def by_directory(agent: Any) -> Any:  # noqa: ANN401
        agent.offer_key_packages(public=True)
        room.add_agent("gina", tenant, SOON)
        return agent.join_added(case.room, SOON)

    def by_hand(agent: Any) -> Any:  # noqa: ANN401
        return agent.join_channel(case.room, room.add_member(agent.generate_key_package(), SOON, tenant=tenant), SOON)

    def by_invitation(agent: Any) -> Any:  # noqa: ANN401
        return agent.join_with_token(case.room, room.invite_verified(tenant), SOON)

    def by_token(agent: Any) -> Any:  # noqa: ANN401
        return agent.join_with_token(case.room, room.invite(), SOON)

    with case.guest("gina", key) as gina:
        by_invitation(gina)
    for join in (by_invitation, by_token, by_directory, by_hand):
        room.send(b"before", SOON)
        room.remove_member("gina", SOON)
        room.send(b"without her", SOON)
        assert poll(SOON, lambda: not may_use(case, key), 0.1)
        with case.guest("gina", key) as gina:
            seat = join(gina)
            room.send(b"after", SOON)
            found = [seat.receive(SOON), seat.receive(SOON)]
            case.same(f"a removed guest comes back {join.__name__}, and loses nothing", found, [b"before", b"after"])


def older_member(case: Case) -> None:
    room = certified(case, new_root(case).create("alice"), "alice").create_channel(case.room, SOON)
    seat = case.client("bob").join_with_token(case.room, room.invite_verified(), SOON)
    case.check("roles are enforced among current agents", room.protection().enforces_roles, room.protection())
    grpc, http = (url.removeprefix("http://") for url in (case.relay.endpoint, case.relay.api_url))
    old = Peer("old", mode="shim", grpc=grpc, http=http, key=case.relay.api_key, channel=case.room)
    case.callback(old.end)
    old.do("join", token=room.invite_verified().token, seconds=SOON)
    await_event(seat, "joined", "old")
    for channel in (room, seat):
        found = channel.protection()
        case.same("skytale-sdk 0.3.0 shows", (found.enforces_roles, found.older_members), (False, ("old",)))
    case.same("it prevents requiring", code_of(room.require_verified, SOON), "unverified_member")
    seat.rotate_keys(SOON)
    room.rotate_keys(SOON)
    certified(case, new_root(case).create("carol"), "carol").join_with_token(case.room, room.invite(), SOON)
    room.send(b"to all", SOON)
    case.same("it follows commits that carry roles and credentials", old.receive(1, SOON), ["to all"])
    old.do("send", text="from old")
    sender = room.receive(SOON).member
    case.same(
        "and is heard, unverified", (sender.name, sender.is_verified, sender.enforces_roles), ("old", False, False)
    )
    room.remove_member("old", SOON)
    case.check("roles hold again without it", poll(SOON, lambda: seat.protection().enforces_roles), seat.protection())


# --- old keys ------------------------------------------------------------------------------------


def copy_of(case: Case, name: str, copy: str, files: str) -> Any:  # noqa: ANN401
    """Copies some files of an agent's directory, as a thief would; returns a function that opens the channel there."""
    source, target = (pathlib.Path(case.settings(one)["data_dir"]) for one in (name, copy))
    target.mkdir(0o700)
    for file in [source / "agent.key", *source.glob(files)]:
        shutil.copy(file, target)
    return lambda: case.client(copy, identity=name, tells_reading=False, key_update_interval=None).open(case.room)


def readable(channel: Any, seconds: float) -> list[bytes]:  # noqa: ANN401
    from posthouse import SkytaleError

    found = []
    try:
        while (message := channel.receive(seconds)) is not None:
            found.append(bytes(message))
    except SkytaleError:
        pass
    return found


def used_keys(case: Case) -> None:
    """Bob reads all messages. Carol gets them at once, and reads half."""
    room = case.client("alice").create_channel(case.room, SOON)
    bob, carol = case.client("bob"), case.client("carol")
    seat = bob.join_channel(case.room, room.add_member(bob.generate_key_package(), SOON))
    carol.join_channel(case.room, room.add_member(carol.generate_key_package(), SOON))
    carol.close()
    room.rotate_keys(SOON)
    sent = [b"secret %d" % number for number in range(20)]
    for message in sent:
        room.send(message, SOON)
        assert seat.receive(SOON) == message
    assert seat.receive(0) is None
    carol = case.client("carol")
    late = carol.open(case.room)
    assert [late.receive(SOON) for _ in range(11)] == sent[:11]
    time.sleep(ERASED)
    copies = [copy_of(case, "bob", "bare", "agent.db"), copy_of(case, "bob", "whole", "agent.db*")]
    half = copy_of(case, "carol", "half", "agent.db*")
    files = [file for name in ("bob", "carol") for file in pathlib.Path(case.settings(name)["data_dir"]).iterdir()]
    case.same("no file has plaintext", [file.name for file in files if b"secret 1" in file.read_bytes()], [])
    bob.close()
    carol.close()
    for what, copy in zip(("without", "with"), copies, strict=True):
        case.same(f"a copy {what} the journal has no message that was read", readable(copy(), 1), [])
    case.same("a copy has only the unread part of a batch", readable(half(), 1), sent[10:])


def used_keys_at_close(case: Case) -> None:
    (room,) = case.channels()
    sent = [b"secret %d" % number for number in range(6)]
    for message in sent:
        room.send(message, SOON)
    with case.client("bob") as bob:
        seat = bob.open(case.room)
        assert [seat.receive(SOON) for _ in range(3)] == sent[:3]
    case.same(
        "a closed directory has only unread messages",
        readable(copy_of(case, "bob", "copy", "agent.db*")(), 1),
        sent[3:],
    )


def scheduled_updates(case: Case) -> None:
    room = case.client("alice", key_update_interval=None).create_channel(case.room, SOON)
    with case.client("bob") as bob:
        bob.join_with_token(case.room, room.invite(), SOON)
    stolen = copy_of(case, "bob", "stolen", "agent.db*")
    bob = case.client("bob", key_update_interval=1, tells_reading=False)
    seat = bob.open(case.room)
    # The agent looks every 4 s.
    time.sleep(ERASED)
    room.send(b"later", SOON)
    case.same("an agent that updates its keys reads on", seat.receive(SOON), b"later")
    case.check("as the same member", all(one.kind != "key_changed" for one in room.member_events()))
    bob.close()
    case.same("an earlier copy of its directory is locked out", code_of(stolen().receive, SOON), "state_outdated")


CASES = [used_keys, any_admin, scheduled_updates, older_member, same_name, lost_directory, message_forms, roles, events]
CASES += [invitation_terms, fingerprints, in_asyncio, bad_input, guest_grants, used_keys_at_close]
CASES += [credentials, withdrawn_trust, credentials_at_a_peer, removed_while_down]

if __name__ == "__main__":
    sys.exit(run_cases("trust between members", use_package(__doc__), CASES, lanes=4))
