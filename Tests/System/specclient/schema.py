"""The messages of the specification's schema files, which protoc compiles on import."""

import pathlib
import subprocess
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.message import DecodeError

from .errors import Invalid

FOLDER = pathlib.Path(__file__).resolve().parents[3] / "Proto/schema"
FILES = ["posthouse/v1/queue.proto", "posthouse/credential/v1/credential.proto"]

Message = Any


def _compile() -> dict[str, Any]:
    encoded = subprocess.check_output(["protoc", "--descriptor_set_out=/dev/stdout", *FILES], cwd=FOLDER)
    files = descriptor_pb2.FileDescriptorSet.FromString(encoded).file
    return dict(message_factory.GetMessages(files, descriptor_pool.DescriptorPool()))


_classes = _compile()
Frame = _classes["posthouse.v1.SessionFrame"]
Request = _classes["posthouse.v1.QueueRequest"]
Response = _classes["posthouse.v1.QueueResponse"]
QueuePiece = _classes["posthouse.v1.QueuePiece"]
QueueKey = _classes["posthouse.v1.QueueKey"]
CallHead = _classes["posthouse.v1.CallHead"]
CredentialFields = _classes["posthouse.credential.v1.Credential"]
Certificate = _classes["posthouse.credential.v1.Certificate"]
Claims = _classes["posthouse.credential.v1.Claims"]
Proof = _classes["posthouse.credential.v1.Proof"]
Endorsement = _classes["posthouse.credential.v1.Endorsement"]


def decode(kind: Message, data: bytes) -> Message:
    try:
        return kind.FromString(data)
    except DecodeError as error:
        raise Invalid(f"a malformed {kind.__name__}") from error


def encode(message: Message) -> bytes:
    return bytes(message.SerializeToString())
