#!/usr/bin/env python3
"""posthouse.Agent at one node: calls, streams, keys, replicas, rights, dead letters, large payloads, traces."""

import asyncio
import contextlib
import functools
import hashlib
import io
import json
import os
import socket
import subprocess
import sys
import threading
import time
import urllib.request

from kit.node import poll
from kit.package import SOON, code_of, raised, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from kit.serving import agent, cli, echo, in_loop, serving, settings, shown  # noqa: E402
from posthouse import Agent, BlockingAgent, PosthouseError, Retry  # noqa: E402
from posthouse.integrations.a2a import SkytaleA2AAdapter  # noqa: E402
from posthouse.testing import Relay  # noqa: E402

MIB = 1 << 20


def values(case):
    worker, caller = serving(case, echo, description="says it back"), agent(case, "caller")
    sent = ["tëxt\0", b"\xff\0", "", b"", None, 0, {"a": [1, 2.5]}, [], "é" * (3 * MIB), os.urandom(9 * MIB)]
    case.check("each value comes back as it was", [caller.call(case.name, one) for one in sent] == sent)
    case.same("a file is sent in parts", caller.call(case.name, io.BytesIO(b"x" * (MIB + 1))), b"x" * (MIB + 1))
    wrong = [
        code_of(caller.call, case.name, object()),
        code_of(caller.call, "acme/a b", 1),
        code_of(caller.call, case.name, 1, key=""),
        code_of(caller.call, case.name, 1, key="a\0b"),
        code_of(caller.call, case.name, bytes(65 * MIB)),
        code_of(worker.skill, echo),
    ]
    case.same("bad input", wrong, ["TypeError", "bad_request", "ValueError", "ValueError", "too_large", "TypeError"])
    with contextlib.suppress(PosthouseError):
        caller.call("acme/mistyped", timeout=2.5)
    case.check("a mistyped skill is named in the log", case.log.has("first worker of acme/mistyped"))
    found = caller.discover(case.name)
    case.same(
        "the registry has the name to call", [one.skills[0].tags for one in found], [{"posthouse.queue": "acme/values"}]
    )
    case.check("finished calls free their space", poll(SOON, lambda: shown(case)["bytes"] < 32 << 10, 0.3), shown(case))
    log = functools.partial(cli, case, "channel", "show", "acme//values")
    case.check("also in the log's channel", poll(SOON, lambda: log()["bytes"] < 5 * MIB, 0.3), log())
    case.same("nobody reads a queue's log as a channel", cli(case, "channel", "tail", "acme//values"), 2)


@in_loop
async def streams(case):
    async with Agent(**settings(case, "worker")) as worker, Agent(**settings(case, "caller")) as caller:
        go, cancelled = asyncio.Event(), asyncio.Event()
        has_part = threading.Event()

        @worker.skill("count")
        async def count(call):
            yield "one"
            await go.wait()
            yield {"n": 2}
            if call.input == "raise":
                raise ValueError("no three")

        @worker.skill("again")
        def again(call):
            yield "same" if call.input else f"attempt {call.attempt}"
            if call.attempt == 1:
                has_part.wait(SOON)
                raise Retry(0.01)
            yield "end"

        @worker.skill("hang")
        async def hang(call):
            try:
                yield "begun"
                await asyncio.sleep(600)
            finally:
                cancelled.set()

        async def gather(*arguments, **named):
            parts = []
            has_part.clear()
            try:
                async for part in caller.stream(*arguments, **named):
                    parts.append(part)
                    has_part.set()
                    go.set()
            except PosthouseError as error:
                parts.append(error.code)
            return parts

        await worker.start()
        case.same("a part comes before the next is made", await gather("count"), ["one", {"n": 2}])
        case.same(
            "an error follows the parts before it", await gather("count", "raise"), ["one", {"n": 2}, "call_failed"]
        )
        case.same("a second attempt goes on with the stream", await gather("again", True), ["same", "end"])
        case.same("unless it differs", await gather("again", False), ["attempt 1", "stream_diverged"])
        case.same("call() gets the last attempt's parts", await caller.call("again", False), ["attempt 2", "end"])
        async with contextlib.aclosing(caller.stream("hang")) as parts:
            await anext(parts)
        await asyncio.wait_for(cancelled.wait(), 5)
        cancelled.clear()
        case.same("a deadline ends the call", await gather("hang", timeout=0.5), ["begun", "timeout"])
        await asyncio.wait_for(cancelled.wait(), 5)


def away(case):
    runs = []
    first = serving(case, echo)
    secret = first.skill_secret
    first.close()
    with BlockingAgent(**settings(case, "caller")) as caller:
        for key in ("kept", "dropped"):
            caller.submit(case.name, key, key=key)
        caller.cancel(case.name, "dropped")
    case.same("a call waits without worker and caller", shown(case)["waiting"], 1)
    stranger = agent(case, "worker", "stranger")
    stranger.skill(case.name)(echo)
    case.same("a replica without the secret is told so", code_of(stranger.start), "wrong_skill_secret")
    serving(
        case,
        lambda call: runs.append(call.input) or len(runs),
        home="new",
        agent_changes={"skill_secret": secret + "\r\n"},
    )
    case.check("one with only the key and the secret answers it", poll(SOON, lambda: runs))
    caller = agent(case, "caller")
    results = [caller.call(case.name, "kept", key="kept") for _ in range(2)]
    case.same("the result has waited, and its key runs nothing again", (results, runs), ([1, 1], ["kept"]))


def replicas(case):
    both = threading.Barrier(2)

    def meet(name):
        return lambda call: (both.wait(SOON), name)[1]

    first, second = (serving(case, meet(name), concurrency=1) for name in "ab")
    case.check("replicas on one machine have their own keys", first.fingerprint != second.fingerprint)
    caller = agent(case, "caller")
    for key in "xy":
        caller.submit(case.name, key=key)
    case.same("they share the calls", sorted(caller.call(case.name, key=key) for key in "xy"), ["a", "b"])
    second.close()
    far = agent(case, "worker", "far")
    far.skill(case.name)(lambda call: "far")
    case.same("a running worker gives a stranger no secret", code_of(far.start), "wrong_skill_secret")
    first.trust("caller", "acme", caller.fingerprint)
    caller.skill(case.name)(echo)
    case.same("nor a caller that it trusts", code_of(caller.start), "wrong_skill_secret")
    first.trust("worker", "acme", far.fingerprint)
    far.start()
    first.close()
    case.same("but a replica that it trusts", caller.call(case.name), "far")


def identity(case):
    worker, caller = serving(case, lambda call: list(call.caller), requires_verified=True), agent(case, "caller")
    case.same("an unverified caller is refused", code_of(caller.call, case.name), "unverified_caller")
    worker.trust("caller", "acme", caller.fingerprint)
    poll(5, lambda: not code_of(caller.call, case.name), 0.3)
    case.same("a trusted one is proved", caller.call(case.name), ["caller", "acme", caller.fingerprint, True])
    case.same("the CLI shows the skill's fingerprint", shown(case)["fingerprint"], worker.fingerprints["acme/identity"])
    worker.close()
    cli(case, "queue", "delete", "acme/identity", "--yes")
    other = serving(case, echo, home="other")
    case.same("a caller refuses another key of the skill", code_of(caller.call, case.name), "key_changed")
    caller.trust_skill(case.name, other.fingerprints["acme/identity"])
    case.same("until it is given the fingerprint", caller.call(case.name, 1), 1)


def tenants(case):
    (friend, friend_key), (_, stranger_key) = case.new_tenant("friend"), case.new_tenant("stranger")
    serving(case, lambda call: call.caller.tenant, callers=friend)
    guest, stranger = agent(case, "guest", api_key=friend_key), agent(case, "eve", api_key=stranger_key)
    case.same("a named tenant may call", guest.call("acme/tenants"), friend)
    guest.skill("acme/tenants")(echo)
    codes = [code_of(stranger.call, "acme/tenants"), code_of(stranger.call, "acme/none"), code_of(guest.start)]
    case.same("no other may, and no guest may serve", codes, ["forbidden"] * 3)
    remedy = raised(stranger.call, "acme/tenants").remedy
    case.same("the remedy names callers, not the key", ["`callers`" in remedy, "api_key" in remedy], [True, False])
    case.same("a stranger finds nothing", stranger.discover(case.name), [])
    bound = cli(case, "key", "create", "acme", "--agent", "bob", "--publish", "acme/skills/tenants")
    bob, liar = agent(case, "bob", api_key=bound["api_key"]), agent(case, "alice", api_key=bound["api_key"])
    bob.skill("tenants")(echo)
    codes = [code_of(bob.call, "tenants"), code_of(bob.call, "none"), code_of(bob.start), code_of(liar.call, "tenants")]
    case.same("a bound key calls its skills, under its name", codes, ["", "forbidden", "forbidden", "dead_letter"])
    cli(case, "key", "revoke", bound["key_id"], "--yes")
    case.check("until it is revoked", poll(5, lambda: code_of(bob.call, "tenants", timeout=5) == "key_revoked"))


def letters(case):
    is_well = []

    def flaky(call):
        if not is_well:
            raise Retry(0.01)
        return call.attempt

    serving(case, flaky, attempts=2, agent_changes={"key_update_interval": 1})
    caller = agent(case, "caller")
    case.same(
        "the last attempt leaves a dead letter",
        [code_of(caller.call, case.name, key=key) for key in "ab"],
        ["dead_letter"] * 2,
    )
    listed = cli(case, "queue", "ls", "acme/lett")
    case.same("queue ls", [(one["workers"], one["dead"], one["retries"]) for one in listed], [(1, 2, 2)])
    metrics = urllib.request.urlopen(case.relay.api_url + "/metrics", timeout=SOON).read().decode()
    case.check("metrics", "posthouse_queue_dead_letters 0" not in metrics and "posthouse_call_retries_total" in metrics)
    last = shown(case)["dead_letters"][1]["id"]
    exits = [
        cli(case, "queue", *words)
        for words in (["purge", "acme/letters"], ["show", "acme/nothing"], ["retry", "acme/letters", "0" * 32])
    ]
    case.check(
        "purge asks first; a wrong queue or call is not found", isinstance(exits[0], int) and exits[1:] == [3, 3], exits
    )
    case.same("queue purge", cli(case, "queue", "purge", "acme/letters", last, "--yes")["calls"], 1)
    time.sleep(3.5)
    is_well.append(True)
    case.same("queue retry", cli(case, "queue", "retry", "acme/letters")["calls"], 1)
    case.same("the call is answered, three keys later", caller.call(case.name, key="a"), 3)


def stored(case):
    with Relay(settings={"retention.messages": 2, "retention.age": "1s"}) as case.relay:
        serving(case, echo).close()
        caller = agent(case, "caller")
        for number in range(20):
            caller.submit(case.name, bytes(100_000), key=str(number))
        cli(case, "tenant", "quota", "acme", "--stored", "1MiB")
        full = poll(SOON, lambda: code_of(caller.submit, case.name, key=os.urandom(8).hex()) == "quota_exceeded", 0.3)
        case.check("a full tenant makes no new calls", full)
        time.sleep(2.5)
        serving(case, lambda call: len(call.input or ""))
        results = [caller.call(case.name, key=str(number)) for number in range(20)]
        case.same("its open ones are answered, whatever the retention", results, [100_000] * 20)
        cli(case, "tenant", "delete", "acme", "--yes")
        case.check("a deleted tenant's queue is erased", poll(SOON, lambda: cli(case, "channel", "ls") == [], 0.3))
        case.same("and not listed", cli(case, "queue", "ls"), [])
        case.close()


LARGE = """
import hashlib, json, re, sys, posthouse
def memory(field):
    return int(re.search(field + r":\\s+(\\d+)", open("/proc/self/status").read())[1]) << 10
with posthouse.BlockingAgent(**json.loads(sys.argv[1])) as agent:
    if agent.name == "worker":
        agent.skill("large")(lambda call: (bytes([n]) * (1 << 20) for n in range(200)))
        agent.start()
        before = memory("VmRSS")
        print(flush=True)
        sys.stdin.read()
        print(json.dumps([memory("VmHWM") - before]))
    else:
        before, digest = memory("VmRSS"), hashlib.sha256()
        for part in agent.stream("large", timeout=120):
            digest.update(part)
        print(json.dumps([memory("VmHWM") - before, digest.hexdigest()]))
"""


def large(case):
    def start(name):
        line = [sys.executable, "-c", LARGE, json.dumps(settings(case, name))]
        return case.enter_context(subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

    worker = start("worker")
    worker.stdout.readline()
    grown, digest = json.loads(start("caller").communicate(timeout=150)[0])
    (worker_grown,) = json.loads(worker.communicate(timeout=SOON)[0])
    wanted = hashlib.sha256()
    for number in range(200):
        wanted.update(bytes([number]) * MIB)
    case.same("200 MiB arrive", digest, wanted.hexdigest())
    case.check(
        f"the caller grows by {grown >> 20} MiB, the worker by {worker_grown >> 20}",
        max(grown, worker_grown) < 64 * MIB,
    )


def traces(case):
    from opentelemetry import trace

    serving(case, lambda call: f"{trace.get_current_span().get_span_context().trace_id:x} {call.tracestate}")
    context = trace.SpanContext(0xABC, 1, True, trace.TraceFlags(1), trace.TraceState([("a", "b")]))
    with trace.use_span(trace.NonRecordingSpan(context)):
        case.same("the handler runs in its caller's trace", agent(case, "caller").call(case.name), "abc a=b")


def channels(case):
    alice, bob = agent(case, "alice"), agent(case, "bob")
    room = alice.create_channel(case.room)
    joined = bob.join_channel(case.room, room.invite_verified())
    room.send(b"hello")
    case.same(
        "channels require verified members",
        (joined.receive(SOON), joined.protection().requires_verified),
        (b"hello", True),
    )


def tasks(case):
    cook, guest = case.manager("cook", contact="acme/contacts"), case.manager("guest")
    server = threading.Thread(
        target=SkytaleA2AAdapter(cook, "cook", "acme").serve_tasks, args=(["fry"], lambda parts: parts)
    )
    server.start()
    poll(SOON, lambda: guest.discover("fry"))
    ask = functools.partial(SkytaleA2AAdapter(guest, "guest", "acme").send_task, "fry")
    case.same("send_task", [ask([{"n": n}]) for n in range(40)], [[{"n": n}] for n in range(40)])
    case.same("it leaves no channel", cli(case, "channel", "ls", "acme/a2a/"), [])
    cook.close()
    server.join(SOON)


@in_loop
async def slow_readers(case):
    async with Agent(**settings(case, "worker")) as worker, Agent(**settings(case, "caller")) as caller:
        produced = [0, 0, 0]

        @worker.skill("flood")
        async def flood(call):
            for _ in range(32):
                produced[call.input] += 1
                yield bytes(MIB)

        @worker.skill("burst")
        async def burst(call):
            for number in range(call.input):
                yield number
            await asyncio.Event().wait()

        await worker.start()
        unread = [caller.stream("flood", number, timeout=600) for number in range(2)]
        for stream in unread:
            await anext(stream)
        case.same("unread streams hold up no other call", len(await caller.call("flood", 2)), 32)
        case.check("their handlers wait", max(produced[:2]) <= 16, produced)
        case.same("and go on for a reader", [len([1 async for _ in stream]) for stream in unread], [31, 31])
        async with contextlib.aclosing(caller.stream("burst", 50_002)) as numbers:
            read = [await anext(numbers) for _ in range(50_002)]
        case.check("a burst of small parts arrives whole before its handler ends", read == list(range(50_002)))


def addresses(case):
    wrong, right = case.relay.api_url, case.relay.endpoint
    mixed = serving(case, echo, agent_changes={"relay": f"{wrong},{right}", "registry": case.relay.registry})
    case.same("one address with queues is enough", mixed.call(case.name, "hello", timeout=SOON), "hello")
    closed = case.enter_context(socket.socket())
    closed.bind(("127.0.0.1", 0))
    patient = agent(case, "patient", relay=f"{wrong},http://127.0.0.1:{closed.getsockname()[1]}", nearest=False)
    case.same("a call waits for one that is down", code_of(lambda: patient.call(case.name, timeout=1)), "timeout")
    lost = agent(case, "lost", relay=f"{wrong},{wrong}", nearest=False)
    case.same("with none a call says so", code_of(lambda: lost.call(case.name, timeout=SOON)), "unimplemented")


if __name__ == "__main__":
    cases = [large, stored, values, streams, away, replicas, identity, tenants, letters, traces, channels, tasks]
    sys.exit(run_cases("skill-calls", ARGUMENTS, [*cases, addresses, slow_readers], lanes=3))
