#!/usr/bin/env python3
"""Tokens of an OIDC issuer: algorithms, refusals, rules, key rotation, an issuer that is down, expiry and renewal.

An issuer is limited to the tenant's rules, and a wrong token is refused by name."""

# /// rows
# [issuers]
# shows = "an OIDC issuer's tokens: refusals, rules, rotated keys, expiry and renewal"
# tier = "ci"
# pages = true
# seconds = 120
# ///

import asyncio
import json
import pathlib
import sys
import threading
import time
import uuid
from unittest import mock

import jwt
from harness.issuer import AUDIENCE, NEW_KEY, Issuer, public
from harness.node import Node, poll
from harness.package import SOON, raised, run_cases, use_package
from harness.sign_in import Watch, exchange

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
    case.same("every algorithm", [exchange(node, token)[0] for token in tokens.values()], [200] * 10)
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
        ("typ", 401, issuer.token(typ="logout+jwt")),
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


def providers(case):
    """Tokens and key sets in the shapes that the providers document, under the manual's rules."""
    _, node = trusting(case)
    key, file = NEW_KEY["RS256"](), pathlib.Path(node.home, "jwks.json")

    def trust(issuer, options, *entries):
        file.write_text(json.dumps({"keys": [public("RS256", key, **entry) for entry in entries]}))
        return node.posthouse("issuer", "add", "acme", issuer, "--jwks", str(file), *options.split()).stderr

    def status(claims, algorithm="RS256", kid="a", **header):
        usual = {"sub": "bot", "exp": time.time() + 600}
        return exchange(node, jwt.encode(usual | claims, key, algorithm, {"kid": kid, **header}))[0]

    template = "https://entra.example/{tenantid}/v2.0"
    own, other = (template.format(tenantid=uuid.uuid4()) for _ in range(2))
    entries = {"kid": "a", "issuer": template}, {"kid": "b", "issuer": own}, {"kid": "c", "issuer": other}
    trust(own, "--audience api --claim roles=Agent --agent {oid}", *entries)
    claims = {"iss": own, "aud": "api", "roles": ["Agent"], "oid": "1"}
    case.same("Entra: no key of another directory", [status(claims, kid=kid) for kid in "abc"], [200, 200, 401])

    claims = {"iss": "https://cognito.example/pool", "token_use": "access", "scope": "openid relay/agent"}
    trust(claims["iss"], "--no-audience --claim token_use=access --claim scope=relay/agent", {"kid": "a"})
    found = [status(claims | change, typ=None) for change in ({}, {"aud": "x"}, {"scope": "relay/agents"})]
    case.same("Cognito: no audience, and scopes in one string", found, [200, 401, 403])

    claims = {"iss": "https://keycloak.example/realms/a", "aud": ["account", "api"], "typ": "Bearer"}
    entries = {"kid": "b", "use": "enc", "alg": "RSA-OAEP"}, {"kid": "a", "use": "sig", "alg": "PS256"}
    said = trust(claims["iss"], "--audience api --claim typ=Bearer --type at+jwt", *entries)
    found = [status(claims, "PS256", typ="at+jwt"), status(claims, "PS256"), status(claims, typ="at+jwt")]
    case.same("Keycloak: the rule's type and the key's algorithm", found, [200, 403, 401])
    case.check("its encryption key is reported", 'key 1 ("b") is skipped: its use is "enc"' in said, said)

    entries = {"kid": "b", "use": "x509-svid"}, {"kid": "a", "use": "jwt-svid"}
    trust("spiffe://example.org", "--audience api --claim sub=*", *entries)
    claims = {"sub": "spiffe://example.org/bot", "aud": ["api"]}
    found = [status(claims, typ="JOSE"), status(claims, kid="b"), status(claims | {"sub": "spiffe://other.org/bot"})]
    case.same("SPIFFE: the subject names the issuer", found, [200, 401, 401])
    said = node.posthouse("check", check=False).stdout
    case.check("check names keys of other uses without advice", "x509-svid" in said and "issuer ls" not in said, said)
    case.check("the log names them", poll(SOON, lambda: "x509-svid" in node.log()))


def scopes(case):
    issuer, node = trusting(case, "--claim", "scope=read", "--agent", "reader")
    node.posthouse("issuer", "add", "acme", issuer.url, *RULE, "--claim", "scope=read write", "--agent", "writer")
    for scope, agent in [("read write", "writer"), ("openid read", "reader")]:
        tested = node.call("POST", "/v1/issuers/test", {"token": issuer.token(scope=scope)}, case.key)[1]
        case.same(f"a whole claim counts before a word: {scope}", tested["rules"][0]["agent"], agent)


def key_sets(case):
    issuer, node = trusting(case)
    key = NEW_KEY["RS256"]()
    usual = public("RS256", key, use="sig", x5c=["A" * 1200])
    issuer.others = [usual | {"kid": "weak", "e": "AQ"}] + [usual | {"kid": str(n)} for n in range(510)]
    last, weak = (jwt.encode(issuer.claims(), key, "RS256", {"kid": kid}) for kid in ("509", "weak"))
    case.check("the last of 512 keys signs in", poll(SOON, lambda: exchange(node, last)[0] == 200))
    for place, read in [
        ("the refusal", lambda: exchange(node, weak)[1]),
        ("the list", lambda: node.posthouse("issuer", "ls", "acme").stderr),
        ("check", lambda: node.posthouse("check", check=False).stdout),
        ("the log", node.log),
    ]:
        case.check(f"{place} names a skipped key", poll(SOON, lambda read=read: "skipped: its exponent" in read()))
    case.same("the log does so once", node.log().count("cannot use an issuer's key"), 1)
    rule = {"issuer": issuer.url, "no_audience": True, "type": "JWT", "claims": {"sub": "bot"}, "jwks": issuer.jwks()}
    made = node.call("POST", "/v1/issuers", rule, case.key)[1]["rules"][0]
    found = len(made["key_ids"]), made["skipped_keys"][0]["position"], made["claims"], made["type"]
    case.same("the API accepts such a set", found, (511, 2, rule["claims"], "jwt"))
    node.kill9()
    node.start()
    case.same("keys and rule are stored", [exchange(node, t)[0] for t in (last, issuer.token(aud=None))], [200, 200])


def long_tokens(case):
    issuer, node = trusting(case)
    usual, long, huge = (issuer.token(groups=[str(uuid.uuid4())] * count) for count in (200, 930, 1000))
    case.same("200 groups fit the header", exchange(node, usual)[0], 200)
    case.same("two tokens are refused", exchange(node, usual, subject_token=usual)[0], 400)
    case.check("the node names its limit", "49152" in exchange(node, None, subject_token=huge)[1])
    file = pathlib.Path(node.home, "token")

    def sign_in(text):
        file.write_text(text, "utf-16")
        with BlockingAgent("bot", f"http://{node.http}", IssuerToken("acme", file), data_dir=f"{file}.d") as agent:
            agent.search()

    case.same("an agent signs in with 47 KiB", raised(sign_in, long), None)
    case.check("issuer test agrees", "accepted" in node.posthouse("issuer", "test", "acme", str(file)).stdout)
    for words, text in [("49152", huge), ("a second word at line 2, column 8", f"\nBearer {usual}")]:
        said = str(raised(sign_in, text)), node.posthouse("issuer", "test", "acme", str(file), check=False).stderr
        case.check(f"both refuse: {words}", all(words in one and "eyJ" not in one for one in said), said)


def replaced_key(case):
    issuer, node = trusting(case, ttl="2s")
    url, file, old = f"http://{node.http}", pathlib.Path(node.home, "token"), issuer.token()
    file.write_text(old)
    worker = case.enter_context(BlockingAgent("bot", url, IssuerToken("acme", file), data_dir=f"{file}.d"))
    worker.skill("ping")(lambda _: "pong")
    worker.start()
    issuer.keys[issuer.kid] = ("EdDSA", NEW_KEY["EdDSA"]())
    status, token = exchange(node, issuer.token())
    later = Watch(node, token, case.room)
    case.same("a key is replaced under its kid", (status, exchange(node, old)[0]), (200, 401))
    case.check("the worker's token expires", later.end_within(SOON))
    caller = case.enter_context(BlockingAgent("caller", url, case.key, data_dir=f"{node.home}/caller"))
    case.check("nobody serves meanwhile", poll(SOON, lambda: raised(caller.call, "ping", timeout=1)))
    file.write_text(issuer.token())
    case.same("the worker has waited for a token of the new key", caller.call("ping", timeout=SOON), "pong")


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
    case.same("and go on", caller.call("who"), "caller")
    channel.send(b"later", SOON)
    case.same("also in a channel", joined.receive(SOON), b"later")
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
    with mock.patch("posthouse._agent.issuer._TOKEN_TIMEOUT", 1.0):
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
    cases = [
        replaced_key,
        agents,
        stale_files,
        providers,
        key_sets,
        scopes,
        long_tokens,
        expiry,
        keys,
        refusals,
        sources,
        hanging_callback,
    ]
    sys.exit(run_cases("issuers", ARGUMENTS, cases, lanes=3))
