"""The registry's client on the published stubs of agentanycast 0.7.3, and certificates for federated relays."""

import importlib.util
import pathlib
import socket
import sys
from collections.abc import Callable, Sequence

import harness.node  # noqa: F401 (sets what grpcio reads when it is imported)

spec = importlib.util.find_spec("agentanycast")
if spec is None:
    sys.exit("agentanycast is not installed (ops/dev/setup)")
sys.path.insert(0, str(pathlib.Path(spec.origin).parent / "_generated"))

import grpc  # noqa: E402
from agentanycast.v1 import federation_pb2 as fed  # noqa: E402, F401 (for tests)
from agentanycast.v1 import federation_pb2_grpc as fed_grpc  # noqa: E402
from agentanycast.v1 import registry_service_pb2 as reg  # noqa: E402
from agentanycast.v1 import registry_service_pb2_grpc as reg_grpc  # noqa: E402

C = grpc.StatusCode


def free_port() -> int:
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        return s.getsockname()[1]


def skill(name: str, **tags: str) -> reg.SkillInfo:
    return reg.SkillInfo(skill_id=name, description=f"does {name}", tags=tags)


class Client:
    """One agent's view of a relay."""

    def __init__(self, address: str) -> None:
        self.channel = grpc.insecure_channel(address)
        self.registry = reg_grpc.RegistryServiceStub(self.channel)
        self.federation = fed_grpc.FederationServiceStub(self.channel)

    def register(
        self,
        peer: str,
        *skills: str | reg.SkillInfo,
        metadata: list[tuple[str, str]] | None = None,
        name: str = "",
        description: str = "",
    ) -> reg.RegisterSkillsResponse:
        request = reg.RegisterSkillsRequest(
            peer_id=peer,
            skills=[skill(s) if isinstance(s, str) else s for s in skills],
            agent_name=name,
            agent_description=description,
        )
        return self.registry.RegisterSkills(request, timeout=10, metadata=metadata)

    def heartbeat(self, peer: str) -> reg.HeartbeatResponse:
        return self.registry.Heartbeat(reg.HeartbeatRequest(peer_id=peer), timeout=10)

    def unregister(self, peer: str, *skills: str) -> reg.UnregisterSkillsResponse:
        return self.registry.UnregisterSkills(reg.UnregisterSkillsRequest(peer_id=peer, skill_ids=skills), timeout=10)

    def agents(self, name: str, limit: int = 0, federated: bool = False, **tags: str) -> Sequence:
        return self.registry.DiscoverBySkill(
            reg.DiscoverBySkillRequest(skill_id=name, tags=tags, limit=limit, federated=federated), timeout=10
        ).agents

    def peers(self, name: str, limit: int = 1000) -> set[str]:
        return {a.peer_id for a in self.agents(name, limit)}


def failure(call: Callable[..., object], *args: object, **named: object) -> tuple | None:
    try:
        call(*args, **named)
        return None
    except grpc.RpcError as error:
        return error.code(), error.details()


def certificates(folder: str, names: list[str], addresses: tuple[str, ...] = ("127.0.0.1",)) -> None:
    """A CA and a certificate for each name, for these addresses, and one of a stranger's CA. They hold on clocks
    that are some hours off."""
    import datetime
    import ipaddress

    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import NameOID

    now = datetime.datetime.now(datetime.UTC)

    def make(name: str, issuer: tuple | None = None) -> tuple:
        key = ec.generate_private_key(ec.SECP256R1())
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        builder = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .public_key(key.public_key())
            .issuer_name(issuer[1].subject if issuer else subject)
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(days=1))
            .not_valid_after(now + datetime.timedelta(days=1))
            .add_extension(x509.BasicConstraints(ca=issuer is None, path_length=None), True)
        )
        if issuer:
            builder = builder.add_extension(
                x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(one)) for one in addresses]), False
            )
        return key, builder.sign(issuer[0] if issuer else key, hashes.SHA256())

    def write(path: str, pair: tuple) -> None:
        pathlib.Path(path + ".key").write_bytes(
            pair[0].private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
            )
        )
        pathlib.Path(path + ".pem").write_bytes(pair[1].public_bytes(serialization.Encoding.PEM))

    authority, other = make("test relays"), make("strangers")
    write(f"{folder}/ca", authority)
    for name in names:
        write(f"{folder}/{name}", make(name, authority))
    write(f"{folder}/stranger", make("relay-1", other))
