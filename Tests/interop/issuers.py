#!/usr/bin/env python3
"""Tokens of an OIDC issuer: algorithms, refusals, rules, key rotation, an issuer that is down, expiry and renewal."""

import asyncio
import json
import pathlib
import sys
import threading
import time
from unittest import mock

import jwt
from kit.issuer import AUDIENCE, NEW_KEY, Issuer
from kit.node import Node, poll
from kit.package import SOON, raised, run_cases, use_package
from kit.sign_in import Watch, exchange

ARGUMENTS = use_package(__doc__)

from posthouse import BlockingAgent, IssuerToken  # noqa: E402

RULE = ("--audience", AUDIENCE, "--claim", "team=red")


def trusting(case, *options, ttl="300s"):
    issuer = case.enter_context(Issuer())
    extra = ["--issuer-allow", issuer.url, "--set", f"token.ttl={ttl}", "--registry", "127.0.0.1:0"]
    node = case.enter_context(Node(ARGUMENTS.bin, extra=extra))
    case.key = node.create_tenant("acme")
    node.posthouse("issuer", "add", "acme", issuer.url, *RULE, *options)
    return issuer, node


def refusals(case):
    issuer, node = trusting(case, "--read", "acme/{sub}/*")
    tokens = {}
    for algorithm in NEW_KEY:
        issuer.rotate(algorithm)
        tokens[algorithm] = issuer.token()
    case.same("RS256, ES256 and EdDSA", [exchange(node, token)[0] for token in tokens.values()], [200] * 3)
    case.same("their keys are fetched once", len(issuer.requests), 2)
    header = {"kid": issuer.kid}
    for word, status, token in [
        ("audience", 401, issuer.token(aud="another")),
        ("audience", 401, issuer.token(aud=None)),
        ("issuer", 401, issuer.token(iss=issuer.url + "/")),
        ("algorithm", 401, jwt.encode(issuer.claims(), "k" * 32, "HS256", header)),
        ("algorithm", 401, jwt.encode(issuer.claims(), None, "none", header)),
        ("algorithm", 401, jwt.encode(issuer.claims(), NEW_KEY["ES256"](), "ES256", header)),
        ("signature", 401, jwt.encode(issuer.claims(), NEW_KEY["EdDSA"](), "EdDSA", header)),
        ("no key", 401, jwt.encode(issuer.claims(), NEW_KEY["EdDSA"](), "EdDSA", {"kid": "other"})),
        ("expired", 401, issuer.token(seconds=-1)),
        ("no expiry", 401, issuer.token(exp=None)),
        ("not valid for", 401, issuer.token(nbf=time.time() + 600)),
        ("claim team", 403, issuer.token(team="blue")),
        ("claim sub", 403, issuer.token("a/b")),
    ]:
        found = exchange(node, token)
        case.check(f"refused by name: {word}", found[0] == status and word in found[1], found)
    ours = exchange(node, issuer.token())[1]
    case.check("the rule's patterns hold", "may not read" in Watch(node, ours, "acme/other/room").end_within(SOON))
    calls = [("POST", "/v1/tokens"), ("POST", "/v1/keys"), ("GET", "/v1/issuers")]
    case.same("it makes no further credential", [node.call(*call, key=ours)[0] for call in calls], [403] * 3)
    node.create_tenant("globex")
    case.same("another tenant does not trust the issuer", exchange(node, issuer.token(), "globex")[0], 401)


def keys(case):
    issuer, node = trusting(case)
    old = issuer.token()
    stream = Watch(node, exchange(node, old)[1], case.room)
    issuer.keys.clear()
    issuer.rotate("ES256")
    case.same(
        "a new key counts, and the old one no more", [exchange(node, t)[0] for t in (issuer.token(), old)], [200, 401]
    )
    issuer.is_down, good = True, issuer.token()
    case.same("issuer down: an unknown key has to wait", [exchange(node, t)[0] for t in (old, good)], [503, 200])
    case.check("no stream has ended", stream.is_alive(), stream.error)
    node.kill9()
    node.start()
    case.same("the stored keys serve after a restart", exchange(node, good)[0], 200)
    case.check("the list has the error", node.get("/v1/issuers", case.key)[1]["rules"][0]["key_error"])


def sources(case):
    issuer, node = trusting(case)
    other = case.enter_context(Issuer())
    file = pathlib.Path(node.home, "saved")
    file.write_text(issuer.token() + "\r\n", "utf-16")
    issuer.jwks_uri = other.jwks_uri
    said = node.posthouse("issuer", "test", "acme", str(file), check=False)
    case.check("a jwks_uri that is not allowed is named", said.returncode == 4 and "issuer.allow" in said.stderr, said)
    rule = {"issuer": other.url, "audience": AUDIENCE, "claims": {"sub": "b*"}}
    case.same("so is such an issuer", node.call("POST", "/v1/issuers", rule, case.key)[0], 403)
    made = [node.call("POST", "/v1/issuers", rule | {"jwks": other.jwks()}, case.key) for _ in range(2)]
    case.check("a rule that is added twice is one", made[0] == made[1] and made[0][0] == 200, made)
    tested = node.call("POST", "/v1/issuers/test", {"token": other.token()}, case.key)[1]
    case.same("given keys are not fetched", (tested["rules"][0]["agent"], other.requests), ("bot", []))
    file.write_text(json.dumps(issuer.jwks(), indent=1), "utf-8-sig")
    node.posthouse("issuer", "add", "acme", issuer.url, *RULE, "--jwks", str(file))
    first, second = (Watch(node, exchange(node, one.token())[1], case.room) for one in (issuer, other))
    case.same("both streams are open", first.end_within(0.5) + second.error, "")
    node.call("DELETE", "/v1/issuers/" + made[0][1]["rules"][0]["id"], key=case.key)
    case.check("removing a rule closes its streams only", "key_revoked" in second.end_within(5) and first.is_alive())
    node.posthouse("issuer", "rm", "acme", issuer.url)
    case.check("so does removing an issuer", first.end_within(5) and exchange(node, issuer.token())[0] == 401)
    case.same("rules are no API keys", len(node.get("/v1/keys", case.key)[1]["keys"]), 1)


def expiry(case):
    issuer, node = trusting(case)
    tokens = [exchange(node, issuer.token(), ttl_seconds=4)[1] for _ in range(3)]
    renewed, plain, foreign = (Watch(node, token, case.room) for token in tokens)
    exchange(node, issuer.token(), renews=tokens[0])
    exchange(node, issuer.token("other"), renews=tokens[2])
    end = jwt.decode(tokens[1], options={"verify_signature": False})["exp"]
    case.check("a stream closes at its token's expiry", "expired" in plain.end_within(SOON) and plain.ended_at >= end)
    case.check("another agent does not renew it", "expired" in foreign.end_within(SOON))
    case.same("a renewed one stays", renewed.end_within(1), "")
    case.same("the expired token is refused", node.get("/v1/account", tokens[1])[0], 401)


def agents(case):
    issuer, node = trusting(case, ttl="4s")
    file, calls = pathlib.Path(node.home, "token"), []
    file.write_text(issuer.token("worker") + "\n")

    async def fetch():
        calls.append(time.monotonic())
        if len(calls) == 3:
            raise OSError("the issuer is down")
        return issuer.token("caller")

    def agent(name, source):
        made = BlockingAgent(name, f"http://{node.http}", IssuerToken("acme", source), data_dir=f"{node.home}/{name}")
        return case.enter_context(made)

    worker, caller = agent("worker", file), agent("caller", fetch)
    worker.skill("who")(lambda call: call.caller.name)
    worker.start()
    channel = worker.create_channel(case.room)
    joined = caller.join_channel(case.room, channel.invite_verified())
    case.same("agents without an API key call", caller.call("who"), "caller")
    began = time.monotonic()
    case.check("they renew by themselves", poll(SOON, lambda: calls[-1] > began + 4))
    channel.send(b"later", SOON)
    case.same("and go on", (joined.receive(SOON), caller.call("who")), (b"later", "caller"))
    case.check("a failed callback is logged", case.log.has("the issuer is down"))
    for words, name, source in [
        ("for agent worker", "x", file),
        ("no token file", "y", "/none"),
        ("function", "z", issuer.token()),
    ]:
        case.check(f"a mistake is named: {words}", words in str(error := raised(agent, name, source)), error)


def hanging_callback(case):
    cancelled = threading.Event()

    async def hang():
        try:
            await asyncio.Future()
        finally:
            cancelled.set()

    source = IssuerToken("acme", hang)
    with mock.patch("posthouse._issuer._PATIENCE", 1.0):
        threading.Thread(target=raised, args=(source._fetch,), daemon=True).start()
        case.check("a callback that hangs is cancelled", cancelled.wait(SOON))


def stale_files(case):
    issuer, node = trusting(case, ttl="2s")
    url, files = f"http://{node.http}", [pathlib.Path(node.home, name) for name in ("expired", "empty")]
    for file in files:
        file.write_text(issuer.token(file.name))
        worker = case.enter_context(BlockingAgent(file.name, url, IssuerToken("acme", file), data_dir=f"{file}.d"))
        worker.skill(file.name)(lambda _: "here")
        worker.start()
    files[0].write_text(issuer.token("expired", seconds=-1))
    files[1].write_text("")
    later = Watch(node, exchange(node, issuer.token())[1], case.room)
    case.check("the workers' tokens end", "expired" in later.end_within(SOON))
    caller = case.enter_context(BlockingAgent("caller", url, case.key, data_dir=f"{node.home}/caller"))
    case.check("nobody serves meanwhile", all(raised(caller.call, file.name, timeout=1) for file in files))
    for file in files:
        file.write_text(issuer.token(file.name))
        case.same(f"a worker outlasts an {file.name} token file", caller.call(file.name, timeout=SOON), "here")


if __name__ == "__main__":
    cases = [agents, stale_files, expiry, keys, refusals, sources, hanging_callback]
    sys.exit(run_cases("issuers", ARGUMENTS, cases, lanes=3))
