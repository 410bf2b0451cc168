"""py-libp2p as a peer, run by the Python of .venv-p2p: prints its address, echoes on /echo/1.0.0, and answers each of
these lines: `visit ADDRESS` connects, pings, asks who is there, and sends 300,000 bytes there and back; `relay` makes
it a relay; `reserve RELAY` has it reached through one; `circuit RELAY ID` sends 300,000 bytes to a peer behind one;
`punch` lets it replace circuits by direct connections; `dht` makes it a server of the distributed hash table,
`provide TEXT` and `providers TEXT` use that. With the argument `quic` it speaks QUIC alone."""

import contextlib
import os
import sys

import trio
from libp2p import create_yamux_muxer_option, new_host
from libp2p.crypto.ed25519 import create_new_key_pair
from libp2p.host.ping import PingService
from libp2p.identity.identify.identify import parse_identify_response
from libp2p.kad_dht.kad_dht import DHTMode, KadDHT
from libp2p.network.stream.exceptions import StreamEOF
from libp2p.peer.id import ID
from libp2p.peer.peerinfo import info_from_p2p_addr
from libp2p.relay.circuit_v2.config import RelayConfig, RelayRole
from libp2p.relay.circuit_v2.dcutr import DCUtRProtocol
from libp2p.relay.circuit_v2.protocol import PROTOCOL_ID, STOP_PROTOCOL_ID, CircuitV2Protocol
from libp2p.relay.circuit_v2.resources import RelayLimits
from libp2p.relay.circuit_v2.transport import CircuitV2Transport
from libp2p.tools.anyio_service import background_trio_service
from multiaddr import Multiaddr
from p2p_go import key

ECHO = "/echo/1.0.0"


async def echo(stream) -> None:  # noqa: ANN001
    while data := await stream.read(65536):
        await stream.write(data)
    await stream.close()


async def everything(stream, count: int = 1 << 30) -> bytes:  # noqa: ANN001
    data = b""
    with contextlib.suppress(StreamEOF):
        while len(data) < count and (part := await stream.read(65536)):
            data += part
    return data


class Python:
    def __init__(self, host, nursery: trio.Nursery) -> None:  # noqa: ANN001
        self.host = host
        self.nursery = nursery

    async def send(self, peer: ID) -> str:
        """Bytes to the peer's echo, and whether the same came back."""
        question = os.urandom(300_000)
        stream = await self.host.new_stream(peer, [ECHO])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stream.write, question)
            answer = await everything(stream, len(question))
        await stream.close()
        return f"{len(answer)} {answer == question}"

    async def visit(self, address: str) -> str:
        peer = info_from_p2p_addr(Multiaddr(address))
        await self.host.connect(peer)
        await PingService(self.host).ping(peer.peer_id, 2)
        said = parse_identify_response(await everything(await self.host.new_stream(peer.peer_id, ["/ipfs/id/1.0.0"])))
        return f"{said.agent_version} {await self.send(peer.peer_id)}"

    async def serve(self, service) -> None:  # noqa: ANN001
        async def run(task_status=trio.TASK_STATUS_IGNORED) -> None:  # noqa: ANN001
            async with background_trio_service(service):
                task_status.started()
                await trio.sleep_forever()

        await self.nursery.start(run)

    async def punch(self) -> str:
        await self.serve(DCUtRProtocol(self.host))
        return "punch"

    async def dht(self, address: str) -> str:
        """Joins by the peer there."""
        self.table = KadDHT(self.host, DHTMode.SERVER)
        await self.serve(self.table)
        peer = info_from_p2p_addr(Multiaddr(address))
        await self.host.connect(peer)
        return f"{await self.table.add_peer(peer.peer_id, skip_server_mode_check=True)}"

    async def provide(self, text: str) -> str:
        # go-libp2p's servers do not answer this either: the library takes that for a failure.
        await self.table.provide(key(text).hex())
        return "provide"

    async def providers(self, text: str) -> str:
        return " ".join(f"{peer.peer_id}" for peer in await self.table.find_providers(key(text).hex(), 1))

    async def circuits(self, role: RelayRole) -> CircuitV2Transport:
        limits = RelayLimits(duration=600, data=1 << 24, max_circuit_conns=8, max_reservations=8)
        protocol = CircuitV2Protocol(self.host, limits=limits, allow_hop=role == RelayRole.HOP)
        self.host.set_stream_handler(PROTOCOL_ID, protocol._handle_hop_stream)
        self.host.set_stream_handler(STOP_PROTOCOL_ID, protocol._handle_stop_stream)

        await self.serve(protocol)
        return CircuitV2Transport(self.host, protocol, RelayConfig(roles=role | RelayRole.STOP, limits=limits))

    async def relay(self) -> str:
        await self.circuits(RelayRole.HOP)
        return "relay"

    async def reserve(self, relay: str) -> str:
        peer = info_from_p2p_addr(Multiaddr(relay))
        await self.host.connect(peer)
        circuits = await self.circuits(RelayRole.CLIENT)
        stream = await self.host.new_stream(peer.peer_id, [PROTOCOL_ID])
        return f"{await circuits.reserve(stream, peer.peer_id, self.nursery)}"

    async def circuit(self, relay: str, peer: str) -> str:
        circuits = await self.circuits(RelayRole.CLIENT)
        await circuits.dial(Multiaddr(f"{relay}/p2p-circuit/p2p/{peer}"))
        return await self.send(ID.from_string(peer))


async def main() -> None:
    quic = "quic" in sys.argv
    host = new_host(key_pair=create_new_key_pair(), muxer_opt=create_yamux_muxer_option(), enable_quic=quic)
    own = Multiaddr("/ip4/127.0.0.1/" + ("udp/0/quic-v1" if quic else "tcp/0"))
    async with host.run(listen_addrs=[own]), trio.open_nursery() as nursery:
        host.set_stream_handler(ECHO, echo)
        peer = Python(host, nursery)
        print("ok", host.get_addrs()[0], flush=True)
        while words := (await trio.to_thread.run_sync(sys.stdin.readline)).split():
            try:
                with trio.fail_after(20):
                    print("ok", await getattr(peer, words[0])(*words[1:]), flush=True)
            except Exception as error:
                print("error", type(error).__name__, error, flush=True)
        os._exit(0)


trio.run(main)
