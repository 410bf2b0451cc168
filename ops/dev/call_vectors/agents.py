"""Credentials, and the keys and records that derive from them."""

import base64
from dataclasses import dataclass, replace

from .notation import (
    Case,
    altered,
    derive_key,
    ed25519_public,
    encode,
    expand,
    fixed,
    labelled,
    mac,
    seal,
    sha,
    sign,
    x25519_public,
)

NOW = 1_800_000_000
DAY = 86_400
SKILL = "report-daily"
QUEUE = f"acme/{SKILL}"
ROOT_SEED = fixed("root")
OTHER_ROOT_SEED = fixed("another root")


def secret_text(prefix: str, message: bytes) -> str:
    return prefix + base64.urlsafe_b64encode(message + sha(message)[:4]).decode().rstrip("=")


def root_private(seed: bytes) -> bytes:
    return mac(seed, b"posthouse root signing")


@dataclass(frozen=True)
class Agent:
    # The name by which other vectors refer to the agent.
    name: str
    agent: str
    pattern: str
    skills: tuple[str, ...] = ()
    tenant: str = "acme"
    root: bytes = ROOT_SEED
    oldest: int = 1
    generation: int = 1
    expires: int = NOW + 365 * DAY
    skill_secret: str = ""
    has_credential: bool = True
    certificate_prefix: bytes = b"posthouse certificate\0"

    @property
    def seed(self) -> bytes:
        return fixed(f"credential of {self.name}")

    @property
    def held(self) -> list[int]:
        return sorted({1, *range(self.oldest, self.generation + 1)})

    @property
    def certificate(self) -> bytes:
        private = root_private(self.root)
        claims = encode(
            "Claims",
            root_key=ed25519_public(private),
            tenant=self.tenant,
            agent=self.pattern,
            key=ed25519_public(self.seed),
            skills=list(self.skills),
            generation=self.generation,
            issued_unix=NOW - DAY,
            expires_unix=self.expires,
        )
        return encode("Certificate", claims=claims, signature=sign(private, self.certificate_prefix + claims))

    @property
    def identity_private(self) -> bytes:
        return expand(self.queue_secret(1), "queue identity")

    def node(self, tree: str, generation: int, pattern: str) -> bytes:
        node = mac(self.root, f"posthouse {tree} {generation}".encode())
        for byte in pattern.removesuffix("*").encode():
            node = mac(node, bytes([byte]))
        return node if pattern.endswith("*") else mac(node, b"leaf")

    def caller_secret(self, generation: int) -> bytes:
        if generation == 1 and self.skill_secret:
            return mac(b"", self.skill_secret.encode())
        return self.node("agents", generation, self.agent)

    def queue_secret(self, generation: int) -> bytes:
        if generation == 1 and self.skill_secret:
            return expand(mac(b"", self.skill_secret.encode()), "queue", sha(QUEUE.encode()))
        return self.node("skills", generation, SKILL)

    def credential(self, **changes: object) -> str:
        generations = [
            encode(
                "Generation",
                number=number,
                agent_secret=self.node("agents", number, self.pattern),
                skill_secrets=[self.node("skills", number, skill) for skill in self.skills],
            )
            for number in self.held
        ]
        fields = Case(
            certificate=self.certificate,
            seed=self.seed,
            generations=generations,
            oldest_generation=self.oldest,
            imported_secret=self.skill_secret,
        )
        return secret_text("phc1_", encode("Credential", **fields | changes))

    def prove(self, purpose: str, parts: list[bytes]) -> Case:
        if not self.has_credential:
            return Case(proof=b"")
        statement = f"posthouse {purpose}\0".encode() + b"".join(map(sha, [self.certificate, *parts]))
        proof = encode("Proof", certificate=self.certificate, signature=sign(self.seed, statement))
        return Case(statement=statement, proof=proof)


CALLER = Agent("caller", "café", "café")
WORKER = Agent("worker", "reporter-1", "reporter-*", ("other", "report-*"))
ROTATED = Agent("rotated", "café", "*", (SKILL,), oldest=2, generation=3)
IMPORTED = Agent("imported", "shop", "shop", ("*",), skill_secret="phs_" + "0123456789abcdef" * 4)
PLAIN = replace(IMPORTED, name="plain", has_credential=False)


def roots() -> list[Case]:
    text = secret_text("phr1_", encode("Root", tenant="acme", seed=ROOT_SEED))
    private = root_private(ROOT_SEED)
    return [Case(name="acme", seed=ROOT_SEED, text=text, private=private, fingerprint=sha(ed25519_public(private)))]


def agents() -> list[Case]:
    cases = [Case(name=PLAIN.name, agent=PLAIN.agent, skill_secret=PLAIN.skill_secret)]
    for one in (CALLER, WORKER, ROTATED, IMPORTED):
        leaves = [
            Case(
                generation=number,
                agent=one.node("agents", number, one.agent),
                skill=one.node("skills", number, SKILL) if one.skills else b"",
            )
            for number in one.held
        ]
        cases.append(Case(name=one.name, agent=one.agent, credential=one.credential(), leaves=leaves))
    return cases


def invalid_credentials() -> list[Case]:
    texts = {
        "a text that is cut off": CALLER.credential()[:-4],
        "the prefix of a root": CALLER.credential().replace("phc1_", "phr1_"),
        "the seed of another credential": CALLER.credential(seed=WORKER.seed),
        "a certificate that is signed without the prefix": replace(CALLER, certificate_prefix=b"").credential(),
        "no secrets": CALLER.credential(generations=[]),
        "a star inside a pattern": replace(CALLER, pattern="a*b").credential(),
    }
    return [Case(name=name, credential=text) for name, text in texts.items()]


def call_keys() -> list[Case]:
    cases = []
    text = "order-17"
    for caller, address in [(one, QUEUE) for one in (CALLER, ROTATED, IMPORTED, PLAIN)] + [(CALLER, f"{QUEUE}@north")]:
        context = sha(f"{address} {len(caller.agent.encode())} {caller.agent}{text}".encode())
        keys = {number: expand(caller.caller_secret(number), "call", context) for number in caller.held}
        cases.append(
            Case(
                name=f"{caller.name} to {address}",
                caller=caller.name,
                address=address,
                text=text,
                context=context,
                id=keys[1][:16],
                digest_key=keys[1][16:],
                result_keys=[keys[number][16:] for number in reversed(caller.held) if number >= caller.oldest],
                affinity=expand(caller.caller_secret(1), "affinity", context)[:8],
            )
        )
    return cases


def queue_key(
    worker: Agent,
    *,
    queue: str = QUEUE,
    created: int = NOW - 10,
    expires: int = NOW + 31 * DAY,
    shown_agreement: bytes = b"",
) -> Case:
    secret = worker.queue_secret(worker.generation)
    identity = ed25519_public(worker.identity_private)
    agreement_private = derive_key(expand(secret, "queue agreement"))
    agreement = x25519_public(agreement_private)
    wrapping_key = expand(secret, "queue wrap", length=16)
    private = fixed(f"queue key of {worker.name}")
    key_id = fixed(f"key id of {worker.name}", 8)
    content = key_id + (1).to_bytes(8) + created.to_bytes(8) + sha(x25519_public(private)) + queue.encode()
    proved = worker.prove("queue key", [content, identity, expires.to_bytes(8), agreement])
    proof = proved.pop("proof")
    endorsement = encode("Endorsement", expires_unix=expires, agreement_key=shown_agreement or agreement, proof=proof)
    key = encode(
        "QueueKey",
        id=int.from_bytes(key_id),
        number=1,
        public_key=x25519_public(private),
        created_unix=created,
        signature=sign(worker.identity_private, labelled("posthouse queue key", content)),
        wrapped=seal(wrapping_key, fixed(f"nonce of {worker.name}", 12), content, private),
        endorsement=endorsement if proof else b"",
    )
    return Case(
        name=worker.name,
        queue_secret=secret,
        identity_private=worker.identity_private,
        identity=identity,
        agreement_private=agreement_private,
        agreement_key=agreement,
        wrapping_key=wrapping_key,
        private=private,
        content=content,
        **proved,
        key=key,
    )


def queue_keys() -> list[Case]:
    return [queue_key(worker) for worker in (WORKER, ROTATED, IMPORTED, PLAIN)]


def key_checks() -> list[Case]:
    def check(name: str, error: str, key: Case, caller: Agent = CALLER, **more: str) -> Case:
        return Case(name=name, caller=caller.name, **more, identity=key["identity"], key=key["key"], error=error)

    unverified = "unverified_skill"
    return [
        check("an endorsed key", "", queue_key(WORKER)),
        check("a later generation", "", queue_key(ROTATED, created=NOW - 20), after="worker"),
        check("expired 60 s ago", "", queue_key(WORKER, expires=NOW - 60)),
        check("the first use without a root", "", queue_key(PLAIN), PLAIN),
        check("another identity than the pinned one", "key_changed", queue_key(WORKER), PLAIN, after="plain"),
        check("signed for another queue", "key_changed", queue_key(WORKER, queue="acme/other")),
        check("no endorsement", unverified, queue_key(PLAIN)),
        check("another root", unverified, queue_key(replace(WORKER, root=OTHER_ROOT_SEED))),
        check("another tenant", unverified, queue_key(replace(WORKER, tenant="globex"))),
        check("a credential for other skills", unverified, queue_key(replace(WORKER, skills=("report",)))),
        check("a replaced agreement key", unverified, queue_key(WORKER, shown_agreement=fixed("relay"))),
        check("expired 61 s ago", "unavailable", queue_key(WORKER, expires=NOW - 61)),
        check("an expired certificate", "unavailable", queue_key(replace(WORKER, expires=NOW - 61))),
        check("an earlier generation", "unavailable", queue_key(WORKER, created=NOW), after="rotated"),
        check("an older key", "unavailable", queue_key(WORKER, created=NOW - 11), after="worker"),
    ]


def records() -> list[Case]:
    schema = b'{"type":"string"}'

    def case(name: str, worker: Agent, queue: str = QUEUE, shown: bytes = schema, is_altered: bool = False) -> Case:
        record = encode("SkillRecord", name=queue, description="Reports a day.", version="1", input_digest=sha(schema))
        identity = ed25519_public(worker.identity_private)
        signature = sign(worker.identity_private, labelled("posthouse skill record", record))
        proved = worker.prove("skill record", [record, identity])
        signed = encode(
            "SignedSkillRecord",
            record=record,
            identity=identity,
            signature=altered(signature) if is_altered else signature,
            proof=proved.pop("proof"),
        )
        listing = encode("SkillListing", signed=signed, schemas=encode("SkillSchemas", input=shown))
        return Case(name=name, record=record, **proved, listing=listing)

    invalid = [
        case("the record of another skill", WORKER, queue="acme/other"),
        case("another schema", WORKER, shown=b"{}"),
        case("an altered signature", WORKER, is_altered=True),
        case("no proof", PLAIN),
        case("another root", replace(WORKER, root=OTHER_ROOT_SEED)),
        case("a credential for other skills", replace(WORKER, skills=("other",))),
        case("an expired certificate", replace(WORKER, expires=NOW - 61)),
    ]
    return [case("a verified record", WORKER)] + [one | Case(error="unverified_skill") for one in invalid]
