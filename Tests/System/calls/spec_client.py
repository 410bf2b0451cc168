#!/usr/bin/env python3
"""A client that is written from the specification alone passes its vectors, calls the SDK and is called by it."""

# /// rows
# [spec-client]
# shows = "a client written from the specification calls and serves the SDK"
# tier = "ci"
# pages = true
# seconds = 120
# ///

import asyncio
import functools
import logging
import os
import sys
from unittest import mock

from harness.credentials import Root
from harness.node import ROOT, Node, Report, arguments, poll
from harness.source_sdk import Agent, SkytaleError

sys.path.append(str(ROOT / "Tests/System"))

from harness.spec_vectors import check_vectors  # noqa: E402
from specclient import Caller, CallError, Credential, Worker, connect  # noqa: E402

REPORT = Report("spec-client")
SECONDS = 30
LARGE = os.urandom(3_000_000)
ORDER = {"text": "é" * 200_000, "count": 1}
PARTS = [*range(40), "café", b"\0\xff", None, "", "é€" * 300_000]
# The lease of the idle workers is five heartbeats.
HEARTBEAT = 0.5


async def echo(call):
    return call.input


async def parts(call):
    for part in PARTS[: call.input]:
        yield part


async def fail(call):
    raise LookupError(f"no such day: {call.input}")


async def draw(call):
    return [call.id, os.urandom(8).hex()]


async def who_calls_the_sdk(call):
    return call.caller.is_verified and f"{call.caller.tenant}/{call.caller.name}"


async def who_calls_the_client(call):
    return f"{call.tenant}/{call.caller}"


HANDLERS = [echo, parts, fail, draw]


def client_calls(session, prefix):
    """Returns a function by which the client calls the skills with this prefix."""
    caller = functools.cache(lambda skill: Caller(session, f"acme/{prefix}-{skill}"))
    return lambda skill, value, key="": caller(skill).call(value, key, SECONDS)


def sdk_calls(agent, prefix):
    """Returns the same function for the SDK."""

    def call(skill, value, key=None):
        return agent.call(f"{prefix}-{skill}", value, key=key, strict_key=bool(key), timeout=SECONDS)

    return call


def same(what, found, expected):
    REPORT.check(what, found == expected, "" if found == expected else repr(found)[:200])


async def error_of(call):
    try:
        await call
    except (CallError, SkytaleError) as error:
        return error
    return CallError("", "the call has succeeded")


async def check_calls(way, call, other_call):
    """`other_call` reaches the same skills as the same agent, through the other implementation."""
    for value in ("Grüß Gott", "", b"\0", {"day": [1, "é"]}, None):
        same(f"{way}: {value!r} comes back", await call("echo", value), value)
    same(f"{way}: 3 MB", await call("echo", LARGE), LARGE)
    same(f"{way}: 6 MB, which exceed a call's credit", await call("echo", LARGE * 2), LARGE * 2)
    same(f"{way}: a streamed result", await call("parts", len(PARTS)), PARTS)
    same(f"{way}: an empty stream", await call("parts", 0), [])
    error = await error_of(call("fail", "Caturday"))
    found = (error.code, error.type, "no such day: Caturday" in str(error))
    same(f"{way}: a handler's error", found, ("call_failed", "LookupError", True))
    same(f"{way}: the caller is verified", await call("who", ""), "acme/customer")
    drawn = await call("draw", ORDER, "order-17")
    same(f"{way}: both clients share an idempotency key", await other_call("draw", ORDER, "order-17"), drawn)
    same(f"{way}: and detect its reuse", (await error_of(other_call("draw", "other", "order-17"))).code, "key_reused")
    answers = await asyncio.gather(*(call(skill, count) for count in range(8) for skill in ("echo", "parts")))
    expected = [answer for count in range(8) for answer in (count, PARTS[:count])]
    same(f"{way}: two skills at once on one session", answers, expected)


async def check_strangers(plain_agent, credential_of_another_root):
    async with plain_agent as agent:
        error = await error_of(sdk_calls(agent, "client")("echo", LARGE))
        same("the client refuses a caller without a credential", error.code, "unverified_caller")
    async with connect(Credential(credential_of_another_root)) as session:
        error = await error_of(client_calls(session, "sdk")("echo", ""))
        same("the client refuses a skill of another root", error.code, "unverified_skill")
    with mock.patch("specclient.carrier.sign_in", return_value="no token"):
        async with connect(Credential(credential_of_another_root)) as session:
            error = await error_of(client_calls(session, "sdk")("echo", ""))
            same("the client understands the refusal of a token", error.code, "unauthorized")


async def check_idle_workers(shop, call_client, call_sdk):
    async with connect(Credential(shop), HEARTBEAT) as session:
        worker = await Worker(session, "client-idle", echo).serving()
        pongs_at = {}

        def has_rested_for_a_lease():
            return session.pongs - pongs_at.setdefault(worker.renewals, session.pongs) > 5

        has_rested = await asyncio.to_thread(poll, SECONDS, has_rested_for_a_lease)
        REPORT.check("the client's idle worker sends no renewal for more than a lease", has_rested)
        same("the SDK calls that worker", await call_client("idle", "wake up"), "wake up")
        same("the client calls the SDK's idle worker", await call_sdk("idle", "wake up"), "wake up")
        await worker.stop()


async def serve(agent, session):
    for handler in HANDLERS:
        agent.skill(f"sdk-{handler.__name__}")(handler)
        await Worker(session, f"client-{handler.__name__}", handler).serving()
    agent.skill("sdk-who")(who_calls_the_sdk)
    agent.skill("sdk-idle", lease=5 * HEARTBEAT)(echo)
    await Worker(session, "client-who", who_calls_the_client, attempts=1).serving()
    await agent.start()


async def check_node(node):
    url = f"http://{node.http}"
    api_key = node.create_tenant("acme")
    root = Root(node.programs, node.home, node.admin, url)
    shop = root.create("shop", "--serve", "sdk-*", "--serve", "client-*")
    customer = root.create("customer")
    stranger = Root(node.programs, node.home, node.admin, url).create("stranger")
    async with (
        Agent(credential=shop) as sdk_shop,
        Agent(credential=customer) as sdk,
        connect(Credential(shop)) as client_shop,
        connect(Credential(customer)) as client,
    ):
        await serve(sdk_shop, client_shop)
        idle = asyncio.create_task(check_idle_workers(shop, sdk_calls(sdk, "client"), client_calls(client, "sdk")))
        await check_calls("client to SDK", client_calls(client, "sdk"), sdk_calls(sdk, "sdk"))
        await check_calls("SDK to client", sdk_calls(sdk, "client"), client_calls(client, "client"))
        await idle
        await check_strangers(Agent("plain", url=url, api_key=api_key, data_dir=f"{node.home}/plain"), stranger)


def main():
    options = arguments(__doc__)
    # The SDK would log the traceback of the handler that fails on purpose.
    logging.getLogger("posthouse").setLevel(logging.CRITICAL)
    check_vectors(REPORT)
    with Node(options.bin, keep=options.keep) as node:
        asyncio.run(check_node(node))
    return REPORT.finish()


if __name__ == "__main__":
    sys.exit(main())
