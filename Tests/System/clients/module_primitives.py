#!/usr/bin/env python3
"""The primitives of the WebAssembly module, against published vectors and against OpenSSL; its randomness and traps."""

# /// rows
# [module-primitives]
# shows = "the module's cryptography: vectors, OpenSSL, wiping, traps"
# needs = ["network"]
# reads = ["Tests/Fuzz/PrimitiveProbe", "Tests/Support"]
# seconds = 900
# ///

import functools
import hashlib
import hmac
import json
import random
import subprocess
import sys

import wasmtime
from cryptography.exceptions import InvalidSignature, InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from harness.node import ROOT, Report, arguments

unhex = bytes.fromhex
noise = random.Random(1).randbytes
# The hash and the bytes of the AES key, for the suite of calls and for that of stored rows.
SUITES = {1: (hashes.SHA256(), 16), 7: (hashes.SHA384(), 32)}
SIZES = (0, 1, 15, 16, 17, 55, 56, 63, 64, 65, 111, 112, 127, 128, 129, 1024, 70_001)
FIELD = 2**255 - 19
ORDER = 2**252 + 27742317777372353535851937790883648493
HPKE_KEY = unhex("4612c550263fc8ad58375df3f557aac531d26850903e55a9f23f21d8534e8ac8")
HPKE_SENDER = unhex("37fda3567bdbd628e88668c3c8d7e97d1d1253b6d4ea6d44c150f741f1bf4431")
VECTORS = {
    "FIPS 180, SHA-1": (("sha1", "abc"), "a9993e364706816aba3e25717850c26c9cd0d89d"),
    "FIPS 180, SHA-256": (("sha256", "abc"), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
    "RFC 4231, HMAC": (
        ("hmac", "Jefe", "what do ya want for nothing?"),
        "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843",
    ),
    "RFC 5869, HKDF": (
        ("hkdf", bytes(range(13)), b"\x0b" * 22, bytes(range(0xF0, 0xFA)), 42),
        "3cb25f25faacd57a90434f64d0362f2a2d2d0a90cf1a5a4c5db02d56ecc4c5bf34007208d5b887185865",
    ),
    "the specification of GCM": (
        ("seal", bytes(16), bytes(12), b"", bytes(16)),
        "0388dace60b6a392f328c2b971b2fe78ab6e47d42cec13bdf53a67b21257bddf",
    ),
    "RFC 7748, X25519": (
        ("public_key", unhex("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a")),
        "8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a",
    ),
    "RFC 8032, Ed25519": (
        ("sign", unhex("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60"), b""),
        "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
        "e5564300c360ac729086e2cc806e828a84877f1eb8e5d974d873e06522490155"
        "5fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b",
    ),
    "RFC 9180, DeriveKeyPair": (
        ("derive_key_pair", unhex("7268600d403fce431561aef583ee1613527cff655c1343f29812e66706df3234")),
        HPKE_SENDER.hex(),
    ),
}
PATTERNS = (
    (r"^\p{Lu}\p{Letter}+$", "Édouard", "yes"),
    (r"^\p{Script=Greek}.$", "λ😀", "yes"),
    (r"^\d$", "٣", "no"),
    (r"^a$", "a\n", "no"),
    (r"^(a)?(b)\2\1$", "bb", "yes"),
    (r"^(a+)+$", "a" * 40 + "b", "too costly"),
    (r"^(?:[A-Za-z0-9+/]{4})*$", "QUJD" * 300_000, "yes"),
    ("(" * 250 + "a" + ")" * 250, "a", "yes"),
    ("(" * 251 + "a" + ")" * 251, "a", "parentheses are too deeply nested"),
)


class Probe:
    """An instance of the probe. A call names a primitive, and returns its result, or None for a refusal."""

    def __init__(self, engine, module, seed=bytes(32)):
        self.store = wasmtime.Store(engine)
        self.printed = ""
        self.offers = 0
        self.declines = False
        imports = [wasmtime.Func(self.store, one.type, getattr(self, f"_{one.name}")) for one in module.imports]
        self.exports = wasmtime.Instance(self.store, module, imports).exports(self.store)
        if seed:
            self("reseed", seed)

    def __call__(self, *words, suite=1):
        self.words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        self.result = None
        self.exports["primitive"](self.store, suite)
        return self.result

    def last_words(self, *words):
        """Returns what a primitive prints before it traps, or None if it does not trap."""
        try:
            self(*words)
        except wasmtime.Trap:
            return self.printed
        return None

    def read(self, start=0, count=1 << 31):
        return bytes(self.exports["memory"].read(self.store, start, start + count))

    def _write(self, start, data):
        if data:
            self.exports["memory"].write(self.store, data, start)

    def _ask(self, question, question_bytes, data, data_bytes):
        if json.loads(self.read(question, question_bytes))["op"] == "result":
            self.result = self.read(data, data_bytes)
            return 0
        self.word = self.words.pop(0)
        return len(self.word)

    def _answer(self, out):
        self._write(out, self.word)

    def _print(self, text, count):
        self.printed += self.read(text, count).decode()

    def _hmac(self, key, key_bytes, head, head_bytes, data, data_bytes, out):
        self.offers += 1
        text = self.read(head, head_bytes) + self.read(data, data_bytes)
        self._write(out, hmac.digest(self.read(key, key_bytes), text, "sha256"))

    def _gcm(self, seals, key, nonce, associated, associated_bytes, data, data_bytes):
        self.offers += 1
        if self.declines:
            return -1
        cipher = AESGCM(self.read(key, 16))
        run = cipher.encrypt if seals else cipher.decrypt
        text = self.read(data, data_bytes if seals else data_bytes + 16)
        try:
            self._write(data, run(self.read(nonce, 12), text, self.read(associated, associated_bytes)))
        except InvalidTag:
            return 0
        return 1


def little(number):
    return number.to_bytes(32, "little")


def flipped(data):
    return data[:-1] + bytes([data[-1] ^ 1])


def symmetric_failures(probe):
    for suite, (algorithm, key_bytes) in SUITES.items():
        for size in SIZES:
            key, nonce, head, data = (noise(count) for count in (key_bytes, 12, size % 200, size))
            sealed = AESGCM(key).encrypt(nonce, data, head)
            cases = {
                ("hash", data): hashlib.new(algorithm.name, data).digest(),
                ("mac", head, nonce, data): hmac.digest(head, nonce + data, algorithm.name),
                ("hkdf", key, data, head, 100): HKDF(algorithm, 100, key, head).derive(data),
                ("seal", key, nonce, head, data): sealed,
                ("seal", key[1:], nonce, head, data): None,
                ("equal", sealed, sealed): b"",
                ("equal", sealed, flipped(sealed)): None,
            }
            for name in ("open", "open_payload"):
                cases[name, key, nonce, head, sealed] = data
                cases[name, key, nonce, head, flipped(sealed)] = None
                cases[name, key, nonce, head, sealed[1:]] = None
            yield from ((words[0], suite, size) for words in cases if probe(*words, suite=suite) != cases[words])


def check_symmetric(report, probe):
    for place, facts in {
        "the module": {},
        "the host": {"bulk_bytes": 64},
        "a declining host": {"bulk_bytes": 64},
    }.items():
        probe("process", json.dumps(facts))
        probe.declines = "declining" in place
        probe.offers = 0
        wrong = list(symmetric_failures(probe))
        report.check(f"hashes, MACs and AES-GCM equal OpenSSL's, with {place}", not wrong, wrong or "")
        report.check(f"data is offered only with bulk_bytes, with {place}", bool(probe.offers) == bool(facts))


def openssl_accepts(signature, message, key):
    try:
        Ed25519PublicKey.from_public_bytes(key).verify(signature, message)
    except (InvalidSignature, ValueError):
        return False
    return True


def check_signatures(report, probe):
    signer = Ed25519PrivateKey.from_private_bytes(noise(32))
    key = signer.public_key().public_bytes_raw()
    message = b"\x09MLS 1.0 a\x01b"
    good = signer.sign(message)
    report.check("a signature has its label", probe("sign_labeled", signer.private_bytes_raw(), "a", "b") == good)
    neutral = little(1) + little(0)
    cases = {
        "a good signature": (good, key),
        "a changed signature": (flipped(good), key),
        "a short signature": (good[:-1], key),
        "a short key": (good, key[:-1]),
        "a scalar above the order": (good[:32] + little(int.from_bytes(good[32:], "little") + ORDER), key),
        "a key of small order": (neutral, little(1)),
        "a key above the field": (neutral, little(FIELD + 1)),
        "a commitment above the field": (little(FIELD + 1) + little(0), little(1)),
    }
    for name, (signature, by) in cases.items():
        found = [
            probe("verify", signature, message, by) == b"",
            probe("verify_labeled", "b", "a", signature, by) == b"",
        ]
        # Natively, libcrypto verifies credentials, and libsodium verifies signatures with a label.
        expected = [openssl_accepts(signature, message, by), (signature, by) == (good, key)]
        report.check(f"{name} gets the native verdicts", found == expected, found)


def check_exchange(report, probe):
    exported = probe("export_secret", probe("public_key", HPKE_KEY), "label")
    report.check(
        "both sides export one secret", probe("import_secret", exported[:32], HPKE_KEY, "label") == exported[32:]
    )
    points = [little(number) for number in (0, 1, FIELD - 1, FIELD, FIELD + 1)]
    points += [unhex("e0eb7a7c3b41b8ae1656e3faf19fc46ada098deb9c32b1fd866205165f49b800"), HPKE_SENDER[1:]]
    used = [one for one in points if probe("export_secret", one, "") or probe("import_secret", one, HPKE_KEY, "")]
    report.check("points of small order and short points are refused", not used, used or "")


def sodium_random(seed, count):
    return Cipher(algorithms.ChaCha20(seed, bytes(4) + b"LibsodiumDRG"), None).encryptor().update(bytes(count))


def check_randomness(report, start):
    draws = []
    for probe in (start(), start()):
        probe("random", 1)
        seed = noise(32)
        for _ in range(2):
            probe("reseed", seed)
            draws += [probe("random", 12), probe("random", 12)]
    report.check("copies of an instance differ after a seed, and a repeated seed repeats nothing", len(set(draws)) == 8)
    probe = start()
    # A key of this length is hashed before its use, and the allocator does not reuse all of its memory.
    secret = sodium_random(sodium_random(bytes(32), 64)[32:], 4096)
    report.check(
        "a secret comes from libsodium's generator", probe("forget", 4096) == hmac.digest(secret, b"", "sha256")
    )
    report.check("a released secret is wiped", secret[2048:2080] not in probe.read())
    report.check("a draw without a seed traps", "before the first seed" in str(start(None).last_words("random", 1)))


def check_copies(report, probe):
    for data, count in ((b"a", 0), (b"a", 1), (noise(5000), 3)):
        joined = data[count:] * 2 + data[1:] + data[-2:] + data[1:]
        report.check(f"copies of {len(data)} bytes less {count}", probe("copy", data, count) == joined[1:] + joined[:1])
    report.check("removing too much traps", "cannot remove" in str(probe.last_words("copy", "ab", 3)))


def check_traps(report, start):
    words = str(start().last_words("nothing"))
    report.check("an invariant has last words", "swift:" in words and "violated: no primitive nothing" in words, words)
    report.check("an overflow traps", start()("add", 1, 2) == b"3" and start().last_words("add", 2**31 - 1, 1) == "")
    report.check("a bad index traps", start()("index", "ab", 1) == b"b" and start().last_words("index", "ab", 2) == "")
    report.check("the memory ends at 2 GiB", "out of memory" in str(start().last_words("allocate", 2**31 - 2**16)))


def main():
    arguments(__doc__)
    report = Report("module-primitives")
    path = subprocess.check_output([ROOT / "ops/dev/module", "PrimitiveProbe"], text=True).strip()
    engine = wasmtime.Engine()
    start = functools.partial(Probe, engine, wasmtime.Module.from_file(engine, path))
    probe = start()
    for name, (words, expected) in VECTORS.items():
        report.check(f"a vector of {name}", probe(*words) == unhex(expected))
    for pattern, text, expected in PATTERNS:
        report.check(f"the pattern {pattern[:30]} says {expected}", probe("match", pattern, text).decode() == expected)
    check_signatures(report, probe)
    check_exchange(report, probe)
    check_symmetric(report, probe)
    check_randomness(report, start)
    check_copies(report, start())
    check_traps(report, start)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
