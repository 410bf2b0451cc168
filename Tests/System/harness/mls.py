"""Members of MLS groups for tests with other libraries: our own (the program `mlspeer`), and an external sender that
proposes members as a delivery service does."""

import pathlib
import platform
import struct
import subprocess

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from harness.node import _die_with_parent

NO_MLS_RS = f"agentvault-mls-rs-uniffi has no wheel for {platform.machine()}"
if platform.machine() == "x86_64":
    import mls_rs_uniffi as rs
else:
    rs = None

# Heads of messages (RFC 9420 section 6).
PUBLIC_MESSAGE, WELCOME, GROUP_INFO, KEY_PACKAGE = (bytes([0, 1, 0, kind]) for kind in (1, 3, 4, 5))


class Member:
    """Runs our library."""

    def __init__(self, program: pathlib.Path, name: bytes, suite: int = 1) -> None:
        self.process = subprocess.Popen(
            [program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, preexec_fn=_die_with_parent
        )
        self.call("identity", name, bytes([suite]))

    def call(self, name: str, *arguments: bytes | str) -> list[str]:
        words = [word if isinstance(word, str) else word.hex() or "-" for word in arguments]
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(" ".join([name, *words]) + "\n")
        self.process.stdin.flush()
        answer = self.process.stdout.readline().split()
        if not answer or answer[0] != "ok":
            raise RuntimeError(f"{name}: {' '.join(answer)}")
        return answer[1:]

    def answers(self, name: str, *arguments: bytes | str) -> list[bytes]:
        return [bytes.fromhex(word) for word in self.call(name, *arguments)]

    def merged(self, name: str, *arguments: bytes | str) -> list[bytes]:
        """An own commit that is accepted at once: the commit, and a Welcome when somebody comes in."""
        messages = self.answers(name, *arguments)
        self.call("accepted")
        return messages

    def read(self, message: bytes) -> bytes:
        kind, *data = self.call("receive", message)
        assert kind == "application", kind
        return bytes.fromhex(data[1]) if len(data) > 1 else b""

    @property
    def key_package(self) -> bytes:
        return self.answers("keypackage")[0]

    @property
    def exported(self) -> bytes:
        return self.answers("export", b"label", b"context")[0]

    @property
    def epoch(self) -> int:
        return int(self.call("state")[0])

    @property
    def members(self) -> int:
        return int(self.call("state")[1])

    @property
    def authenticator(self) -> bytes:
        return bytes.fromhex(self.call("state")[2])

    def end(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()
        self.process.wait(10)


def vector(data: bytes) -> bytes:
    """With its length before it (RFC 9420 section 2.1.2)."""
    count = len(data)
    return (bytes([count]) if count < 64 else struct.pack(">H", 0x4000 | count)) + data


class ExternalSender:
    """Proposes changes to one group of suite 2 from outside (RFC 9420 section 12.1.8)."""

    def __init__(self, group: bytes) -> None:
        self.group = group
        self.key = ec.generate_private_key(ec.SECP256R1())
        point = self.key.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
        self.description = vector(point) + struct.pack(">H", 1) + vector(b"delivery")

    def _proposal(self, epoch: int, proposal: bytes) -> bytes:
        sender = b"\2" + struct.pack(">I", 0)
        content = vector(self.group) + struct.pack(">Q", epoch) + sender + vector(b"") + b"\2" + proposal
        signed = vector(b"MLS 1.0 FramedContentTBS") + vector(PUBLIC_MESSAGE + content)
        return PUBLIC_MESSAGE + content + vector(self.key.sign(signed, ec.ECDSA(hashes.SHA256())))

    def add(self, epoch: int, key_package: bytes) -> bytes:
        return self._proposal(epoch, struct.pack(">H", 1) + key_package.removeprefix(KEY_PACKAGE))

    def remove(self, epoch: int, leaf: int) -> bytes:
        return self._proposal(epoch, struct.pack(">HI", 3, leaf))


class _Reader:
    def __init__(self, data: bytes) -> None:
        self.data, self.place = data, 0

    def take(self, count: int) -> bytes:
        self.place += count
        return self.data[self.place - count : self.place]

    def skip(self, vectors: int) -> None:
        for _ in range(vectors):
            size = 1 << (self.data[self.place] >> 6)
            count = int.from_bytes(self.take(size), "big") & ((1 << (8 * size - 2)) - 1)
            self.take(count)


def commit_and_rest(data: bytes) -> tuple[bytes, bytes]:
    """Cuts behind a member's commit in the clear, which begins `data`."""
    reader = _Reader(data)
    assert reader.take(4) == PUBLIC_MESSAGE
    reader.skip(1)  # group
    reader.take(8 + 1 + 4)  # epoch, sender
    reader.skip(1)  # associated data
    assert reader.take(1) == b"\3"  # a commit
    reader.skip(1)  # proposals
    if reader.take(1) == b"\1":  # a path, its leaf first
        reader.skip(2)  # keys
        reader.take(2)
        reader.skip(1 + 5)  # credential, capabilities
        reader.take(1)
        reader.skip(3 + 1)  # parent hash, extensions, signature; the path's nodes
    reader.skip(3)  # signature, confirmation tag, membership tag
    return data[: reader.place], data[reader.place :]


def client(name: bytes) -> "rs.Client":
    return rs.Client(name, rs.generate_signature_keypair(rs.CipherSuite.CURVE25519_AES128), rs.client_config_default())
