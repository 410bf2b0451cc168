"""The gateway's guard around a small ASGI application, without a relay."""

import argparse
import asyncio
import contextlib
import hashlib
import shlex
import ssl
import time
from types import SimpleNamespace

import httpx
import jwt
import pytest
from harness.certificates import certificates
from harness.issuer import NEW_KEY, Issuer
from posthouse.integrations._gateway.access import guard, issuer_keys, resource_server, tokens_file
from posthouse.integrations._gateway.access.budgets import Budgets
from posthouse.integrations._gateway.access.options import AccessOptions
from posthouse.integrations._gateway.access.resource_server import is_entra_id
from posthouse.integrations._gateway.context import USER
from posthouse.integrations._gateway.events import EventStream
from posthouse.integrations._gateway.problems import Problem
from starlette.requests import Request
from starlette.responses import JSONResponse, StreamingResponse

ALICE, SPARE, BOB = "a" * 32, "s" * 32, "b" * 32
URL = "https://gateway.example"
MOST_BYTES = 200_000
TIMEOUT_SECONDS = 3_600


@pytest.fixture(autouse=True)
def short_intervals(monkeypatch):
    monkeypatch.setattr(guard, "SWEEP_SECONDS", 0.01)
    monkeypatch.setattr(tokens_file, "RELOAD_SECONDS", 0.01)
    monkeypatch.setattr(issuer_keys, "PAUSE_SECONDS", 0.05)


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "tokens"
    path.write_text(f"alice {ALICE}\nalice {SPARE}\nbob {BOB}\n")
    return path


@pytest.fixture
def issuer():
    with Issuer() as issuer:
        yield issuer


@pytest.fixture
def entra(monkeypatch):
    monkeypatch.setattr(resource_server, "ENTRA_DOMAINS", ("127.0.0.1",))
    with Issuer("/tenant/v2.0") as issuer:
        yield issuer


def parsed(flags, host="127.0.0.1"):
    parser = argparse.ArgumentParser()
    parser.add_argument("--public-url", default="")
    AccessOptions.add_arguments(parser)
    given = parser.parse_args(shlex.split(flags), argparse.Namespace(listen=(host, 0)))
    access = AccessOptions.from_arguments(parser, given)
    limits = {"max_request_bytes": MOST_BYTES, "timeout_seconds": TIMEOUT_SECONDS}
    return SimpleNamespace(access=access, host=host, public_url=given.public_url, **limits)


def trusting(issuer, claims="--oidc-claim team=red"):
    return f"--public-url {URL} --oidc-issuer {issuer.url} {claims} "


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def digest(token):
    return hashlib.sha256(token.encode()).digest()


class Client(httpx.AsyncClient):
    async def status(self, token, path="/mcp"):
        return (await self.get(path, headers=bearer(token))).status_code

    async def until(self, token, status):
        async with asyncio.timeout(30):
            while await self.status(token) != status:
                await asyncio.sleep(0.01)

    async def hold(self, token, path="/stream", content=b""):
        """The task of a request that has reached the application, and lasts until `released` is set."""
        task = asyncio.create_task(self.post(path, headers=bearer(token), content=content))
        await asyncio.wait_for(self.held.acquire(), 30)
        return task


@contextlib.asynccontextmanager
async def guarded(flags=""):
    async def until_released():
        client.held.release()
        await client.released.wait()

    async def events():
        yield b"data: 1\n\n"
        await until_released()
        yield b"data: 2\n\n"

    async def app(scope, receive, send):
        request = Request(scope, receive)
        response = JSONResponse({"user": scope[USER], "bytes": len(await request.body()), **request.headers})
        if scope["path"] == "/stream":
            response = StreamingResponse(events(), media_type="text/event-stream")
        elif scope["path"] == "/listen":
            response = EventStream(events(), ends_at=asyncio.Event())
        elif scope["path"] == "/stubborn":
            with contextlib.suppress(asyncio.CancelledError):
                await until_released()
        await response(scope, receive, send)

    async with guard.guard(app, SimpleNamespace(options=parsed(flags))) as application:
        async with Client(transport=httpx.ASGITransport(application), base_url="http://127.0.0.1:8000") as client:
            client.held = asyncio.Semaphore(0)
            client.released = asyncio.Event()
            yield client


@pytest.mark.parametrize(
    ("flags", "host", "words"),
    [
        *(("", host, "--listen beyond") for host in ("0.0.0.0", "::", "", "127.0.0.1.example")),
        (f"--public-url {URL}", "::1", "--public-url beyond"),
        ("--allow-origin *", "localhost", "'*' requires authentication"),
        ("--allow-origin null", "localhost", "not an origin"),
        ("--tokens-file ''", "localhost", "blank"),
        ("--oidc-scope a", "localhost", "require --oidc-issuer"),
        ("--oidc-issuer http://id.example", "localhost", "https URL"),
        ("--oidc-issuer https://id.example", "localhost", "requires --public-url"),
        (f"--oidc-issuer https://id.example --public-url {URL}", "localhost", "requires --oidc-claim"),
    ],
)
def test_unsafe_flags_are_refused(flags, host, words, capsys):
    with pytest.raises(SystemExit):
        parsed(flags, host)
    assert words in capsys.readouterr().err


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Host": "[::1]:9", "Origin": "http://[::1]:9"}, 200),
        ({"Host": "localhost", "Origin": "http://localhost:8443", "X-Forwarded-For": "127.0.0.1, ::1"}, 200),
        ({"Host": "page.example"}, 421),
        ({"Host": "localhost.page.example:8000"}, 421),
        ([("Host", "page.example"), ("Host", "localhost")], 421),
        ({"Host": "page.example", "Origin": "http://page.example"}, 403),
        ({"Origin": "http://127.0.0.1:3000"}, 403),
        ({"Origin": "null"}, 403),
        ({"Sec-Fetch-Site": "cross-site"}, 403),
        ({"X-Forwarded-For": "127.0.0.1, 192.0.2.1"}, 403),
        ({"X-Forwarded-Host": "page.example"}, 403),
        ({"Forwarded": 'for="[::1]:5";proto=https, For=192.0.2.1'}, 403),
    ],
)
async def test_without_authentication_only_local_programs_pass(headers, status):
    async with guarded("--public-url https://localhost:8443") as client:
        assert (await client.get("/", headers=headers)).status_code == status


async def test_a_listed_origin_can_read_even_a_refusal(file):
    async with guarded(f"--tokens-file {file} --allow-origin HTTPS://App.example:443/") as client:
        page = {"Origin": "https://app.example"}
        asking = {"Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "authorization"}
        assert (await client.options("/", headers=page | asking)).status_code == 200
        refusal = await client.get("/", headers=page)
        assert (refusal.status_code, refusal.headers["access-control-allow-origin"]) == (401, page["Origin"])
        assert (await client.get("/", headers=bearer(BOB) | {"Origin": "https://page.example"})).status_code == 403


async def test_a_front_gets_the_user_and_no_credential(file):
    async with guarded(f"--tokens-file {file}") as client:
        reply = await client.get("/", headers=bearer(SPARE) | {"Cookie": SPARE, "Proxy-Authorization": SPARE})
        assert reply.json()["user"] == "alice" and SPARE not in reply.text
        for headers in ({}, bearer(BOB + "b"), {"Authorization": BOB}, [*bearer(BOB).items(), *bearer(ALICE).items()]):
            assert (await client.get(f"/?access_token={BOB}", headers=headers)).status_code == 401


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_is_read_as_people_save_it(encoding):
    text = f"# Users\r\n\r\n zoë\t{ALICE}  # laptop\rbob\xa0sha256:{digest(BOB).hex().upper()}"
    assert tokens_file.parse(text.encode(encoding)) == ({digest(ALICE): "zoë", digest(BOB): "bob"}, [])


@pytest.mark.parametrize(
    "line", [BOB, f"{BOB} bob", f"bob {ALICE}", f"local:anonymous {BOB}", f"b\0b {BOB}", f"{'é' * 257} {BOB}"]
)
def test_an_error_names_the_line_and_no_token(file, line):
    file.write_text(f"alice {ALICE}\n{line}\n", "utf-8")
    with pytest.raises(ValueError, match="line 2") as raised:
        tokens_file.TokensFile(str(file))
    assert ALICE not in str(raised.value) and BOB not in str(raised.value)


def test_one_bad_reading_revokes_nothing_but_two_do(file):
    tokens = tokens_file.TokensFile(str(file))
    grant = tokens.grant(digest(BOB))
    file.unlink()
    tokens.reload()
    assert grant.is_valid()
    tokens.reload()
    assert not grant.is_valid()


async def test_a_token_that_leaves_a_mounted_secret_loses_its_requests(file, tmp_path, caplog):
    (tmp_path / "..data").symlink_to(tmp_path)
    (tmp_path / "mounted").symlink_to("..data/tokens")
    async with guarded(f"--tokens-file {tmp_path}/mounted") as client:
        stream, call, other = await client.hold(ALICE), await client.hold(ALICE, "/stubborn"), await client.hold(SPARE)
        (tmp_path / "new").mkdir()
        (tmp_path / "new/tokens").write_text(f"{BOB} mistake\nalice {SPARE}\n")
        (tmp_path / "link").symlink_to("new")
        (tmp_path / "link").replace(tmp_path / "..data")
        assert (await asyncio.wait_for(stream, 30)).text == "data: 1\n\n"
        assert ((await call).status_code, await client.status(ALICE)) == (504, 401)
        assert other.cancel()
    assert "line 1" in caplog.text and BOB not in caplog.text


async def test_a_challenge_leads_to_the_metadata_of_its_path(issuer):
    async with guarded(trusting(issuer) + "--oidc-scope call") as client:
        place = "/.well-known/oauth-protected-resource/mcp/acme/git@eu"
        refusal = await client.post("/mcp/acme/git@eu", headers={"Host": "page.example"})
        assert refusal.headers["www-authenticate"] == f'Bearer resource_metadata="{URL}{place}", scope="call"'
        metadata = (await client.get(place)).json()
        assert (metadata["resource"], metadata["authorization_servers"]) == (f"{URL}/mcp/acme/git@eu", [issuer.url])
        refusal = await client.get("/%22%0d%0a", headers=bearer(issuer.token(aud=URL, scope="caller")))
        assert refusal.status_code == 403
        assert all(part in refusal.headers["www-authenticate"] for part in ("insufficient_scope", "%22%0D%0A"))
        for scopes in ({"scope": "a call"}, {"scp": ["call"]}):
            reply = await client.get("/", headers=bearer(issuer.token("alice", aud=URL, **scopes)))
            assert reply.json()["user"] == f"{issuer.url}#alice"


async def test_a_token_is_valid_only_for_its_audience(issuer):
    async with guarded(trusting(issuer) + "--oidc-audience api://gateway") as client:
        paths = ["/mcp", "/mcp/acme/git", "/a2a/acme/x/rest/tasks", "/a2a/acme/xy"]
        for audience, reached in [
            ("HTTPS://Gateway.example:443/", paths),
            (["other", "api://gateway"], paths),
            (f"{URL}/mcp", paths[:1]),
            (f"{URL}/a2a/acme/x", paths[2:3]),
            *((other, []) for other in (f"{URL}.example", "http://127.0.0.1:8000", "", None)),
        ]:
            token = issuer.token(aud=audience)
            assert [path for path in paths if await client.status(token, path) != 401] == reached, audience


async def test_invalid_tokens_get_401(issuer):
    issuer.others = [{"kty": "oct", "kid": "shared", "k": jwt.utils.base64url_encode(BOB.encode()).decode()}, 5, {}]
    claims = issuer.claims(aud=URL)
    algorithm, key = issuer.keys[issuer.kid]
    changes = [{"seconds": -1}, {"exp": None}, {"exp": float("inf")}, {"nbf": time.time() + 500}, {"iss": URL}]
    changes += [{"typ": "logout+jwt"}, *({"sub": sub} for sub in (None, "", 5, "a\nb", "\ud800", "\ufffd", "é" * 256))]
    async with guarded(trusting(issuer)) as client:
        for token in [
            *(issuer.token(aud=URL, **change) for change in changes),
            jwt.encode(claims, None, "none"),
            jwt.encode(claims, BOB, "HS256", {"kid": "shared"}),
            jwt.encode(claims, NEW_KEY["EdDSA"](), "EdDSA", {"kid": issuer.kid}),
            jwt.encode(claims, key, algorithm, {"kid": issuer.kid, "crit": ["unknown"], "unknown": 1}),
            "a.b.c",
        ]:
            assert await client.status(token) == 401, token


async def test_claims_decide_who_is_admitted(issuer):
    rules = "--oidc-claim email=a@x --oidc-claim email=b@x --oidc-claim /realm/roles=dev-*"
    usual = {"aud": URL, "email": "b@x", "email_verified": True, "realm": {"roles": ["a", "dev-1"]}}
    async with guarded(trusting(issuer, rules)) as client:
        assert await client.status(issuer.token(**usual)) == 200
        for change in ({"email": "b@xy"}, {"email_verified": False}, {"realm": "dev-1"}):
            assert await client.status(issuer.token(**usual | change)) == 403, change


async def test_keys_rotate_and_a_withdrawn_key_ends_its_streams(issuer):
    async with guarded(trusting(issuer)) as client:
        old = issuer.token(aud=URL)
        stream = await client.hold(old)
        for algorithm in ("PS256", "ES384"):
            issuer.keys.clear()
            issuer.requests.clear()
            issuer.rotate(algorithm)
            tokens = [issuer.token(str(number), aud=URL) for number in range(20)]
            assert set(await asyncio.gather(*map(client.status, tokens))) == {200}
            assert issuer.requests.count("/keys") == 1
        await asyncio.wait_for(stream, 30)
        assert await client.status(old) == 401


async def test_few_unverified_tokens_wait_for_keys(issuer):
    keys = issuer_keys.IssuerKeys(issuer.url, None)
    requests = [asyncio.create_task(keys.refresh()) for _ in range(200)]
    await asyncio.sleep(0)
    assert sum(one.cancel() for one in requests) == 64
    await asyncio.wait(requests)
    later = asyncio.create_task(keys.refresh())
    await asyncio.sleep(0)
    assert later.cancel()


@contextlib.asynccontextmanager
async def expired_requests(issuer, monkeypatch):
    """Yields a client, and its stream and its call, whose token has expired since the guard admitted them."""
    async with guarded(trusting(issuer)) as client:
        token = issuer.token(aud=URL)
        stream, call, listener = [await client.hold(token, path) for path in ("/stream", "/stubborn", "/listen")]
        later = time.time() + 600
        monkeypatch.setattr(time, "time", lambda: later)
        assert (await asyncio.wait_for(listener, 30)).text == "data: 1\n\n"
        assert await client.status(token) == 401
        assert not (stream.done() or call.done())
        yield client, stream, call


async def test_work_finishes_after_its_token_has_expired_but_listening_stops(issuer, monkeypatch):
    async with expired_requests(issuer, monkeypatch) as (client, stream, call):
        client.released.set()
        assert ((await stream).text, (await call).status_code) == ("data: 1\n\ndata: 2\n\n", 200)


@pytest.mark.parametrize("cause", ["withdrawn key", "timeout"])
async def test_an_expired_token_does_not_keep_its_requests_for_ever(issuer, monkeypatch, cause):
    async with expired_requests(issuer, monkeypatch) as (client, stream, call):
        if cause == "timeout":
            later = time.time() + TIMEOUT_SECONDS
            monkeypatch.setattr(time, "time", lambda: later)
        else:
            issuer.keys.clear()
            issuer.rotate("EdDSA")
            await client.until(issuer.token(aud=URL), 200)
        assert (await asyncio.wait_for(stream, 30)).text == "data: 1\n\n"
        assert (await call).status_code == 504


@pytest.mark.parametrize(
    ("scope", "claims", "status"),
    [
        (f"{URL}/mcp/call", {"scp": "profile call"}, 200),
        (f"{URL}/mcp/call", {"scope": f"{URL}/mcp/call"}, 200),
        ("api://gateway/call", {"scp": "call"}, 200),
        ("6e74172b/call", {"scp": "call"}, 200),
        ("api://gateway/call", {"scp": "gateway/call recall"}, 403),
        (f"{URL}/admin/call", {"scope": "call"}, 403),
        (f"{URL}/admin/call", {"scp": ["call"]}, 403),
        ("https://other.example/call", {"scp": "call"}, 403),
        ("admin/call", {"scp": "call"}, 403),
        ("api://call", {"scp": "call"}, 403),
        (f"{URL}/", {"scp": ""}, 403),
    ],
)
async def test_entra_id_grants_a_full_scope_by_its_short_name(entra, scope, claims, status):
    async with guarded(trusting(entra) + f"--oidc-audience 6e74172b --oidc-scope {scope}") as client:
        assert f'scope="{scope}"' in (await client.get("/mcp")).headers["www-authenticate"]
        assert await client.status(entra.token(aud="6e74172b", **claims)) == status


@pytest.mark.parametrize("scope", [f"{URL}/admin/call", "api://gateway/call"])
async def test_a_short_name_is_another_scope_at_any_other_issuer(issuer, scope):
    async with guarded(trusting(issuer) + f"--oidc-scope {scope}") as client:
        assert [await client.status(issuer.token(aud=URL, scp=one)) for one in (scope, "call")] == [200, 403]


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("https://login.microsoftonline.com/6e74172b/v2.0", True),
        ("https://login.microsoftonline.us/6e74172b/v2.0", True),
        ("https://6e74172b.ciamlogin.com/6e74172b/v2.0", True),
        ("https://acme.b2clogin.com/6e74172b/v2.0/", True),
        ("https://login.example/6e74172b/v2.0/", False),
        ("https://notciamlogin.com/6e74172b/v2.0", False),
        ("https://login.example/login.microsoftonline.com/v2.0", False),
        ("https://sts.windows.net/6e74172b/", True),
        ("https://sts.windows.net.example/6e74172b/", False),
        ("https://id.example/realms/acme-v2.0", False),
    ],
)
def test_entra_id_is_known_by_its_url(url, expected):
    assert is_entra_id(url) is expected


async def test_an_issuer_that_is_down_leaves_its_keys_valid_for_a_time(issuer, file, monkeypatch):
    issuer.is_down = True
    async with guarded(trusting(issuer) + f"--tokens-file {file}") as client:
        first, second = issuer.token("a", aud=URL), issuer.token("b", aud=URL)
        assert [await client.status(token) for token in (first, BOB)] == [503, 200]
        issuer.is_down = False
        await client.until(first, 200)
        issuer.is_down = True
        issuer.rotate("EdDSA")
        assert [await client.status(token) for token in (issuer.token(aud=URL), second)] == [503, 200]
        monkeypatch.setattr(issuer_keys, "STALE_SECONDS", 0)
        await client.until(first, 503)


async def test_an_issuer_with_a_private_ca_requires_its_file(issuer, tmp_path):
    authority, *identity = certificates(str(tmp_path))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*identity)
    issuer.get_request = lambda: (tls.wrap_socket(issuer.socket.accept()[0], server_side=True), ("", 0))
    issuer.url = issuer.url.replace("http", "https")
    issuer.jwks_uri = issuer.url + "/keys"
    for flags, status in (("", 503), (f"--oidc-ca-file {authority}", 200)):
        async with guarded(trusting(issuer) + flags) as client:
            assert await client.status(issuer.token(aud=URL)) == status


async def test_bodies_have_limits(file):
    async def chunks(*sizes):
        for size in sizes:
            yield bytes(size or await asyncio.Event().wait())

    async with guarded(f"--tokens-file {file} --body-timeout 1 --body-memory-mib 1") as client:
        client.headers.update(bearer(ALICE))
        for content in (bytes(MOST_BYTES + 1), chunks(MOST_BYTES, 1, 1)):
            assert (await client.post("/", content=content)).status_code == 413
        assert (await client.post("/", content=b"x", headers={"Content-Encoding": "gzip"})).status_code == 415
        slow = await client.post("/", content=chunks(MOST_BYTES, None))
        assert slow.status_code == 408
        held = await client.hold(ALICE, content=bytes(MOST_BYTES))
        full = await client.post("/", content=bytes(MOST_BYTES))
        assert (full.status_code, full.headers["retry-after"]) == (429, "1")
        other = await client.post("/", content=chunks(1, MOST_BYTES - 1), headers=bearer(BOB))
        assert other.json()["bytes"] == MOST_BYTES
        held.cancel()


def test_each_user_has_its_own_budget():
    budgets = Budgets(AccessOptions(body_memory_bytes=400), 10)
    streams = [budgets.open("alice", 0) for _ in range(1_200)]
    budgets.forget_idle(100)
    with pytest.raises(Problem, match="open requests"):
        budgets.open("alice", 100)
    for now, count in ((0, 2_000), (1, 200), (100, 2_000)):
        for _ in range(count):
            budgets.close(budgets.open("bob", now), 0)
        with pytest.raises(Problem, match="a second"):
            budgets.open("bob", now)
    for user in "abcd":
        budgets.reserve(budgets.open(user, 100), 100)
    with pytest.raises(Problem, match="memory"):
        budgets.reserve(streams[0], 1)
