"""agentanycastd under tests: started, killed and started again on the same directory, and its calls without the SDK."""

import os
import pathlib
import re
import subprocess
import tempfile
import time
from collections.abc import Callable

from agentanycast._generated.agentanycast.v1 import node_service_pb2 as calls
from google.protobuf.message import Message as Protobuf
from harness.network import Net
from harness.node import _die_with_parent, poll

SERVICE = "/agentanycast.v1.NodeService/"
STREAMS = {"SubscribeTaskUpdates", "SubscribeIncomingTasks", "SubscribeTaskStream"}


def method(channel: object, name: str) -> Callable:
    """A call of a gRPC channel, with or without asyncio."""
    kind = "unary_stream" if name in STREAMS else "stream_unary" if name == "SendStreamingArtifact" else "unary_unary"
    request: type[Protobuf] = getattr(calls, name + "Request")
    return getattr(channel, kind)(
        SERVICE + name,
        request_serializer=request.SerializeToString,
        response_deserializer=getattr(calls, name + "Response").FromString,
    )


class Daemon:
    """One agentanycastd in a directory of its own. Hears nothing of others but by `settings`."""

    def __init__(self, programs: str, settings: dict[str, str] | None = None, net: Net | None = None) -> None:
        self.program = pathlib.Path(programs).resolve() / "agentanycastd"
        self.net = net
        self.folder = tempfile.TemporaryDirectory(prefix="posthouse-any-")
        self.home = self.folder.name
        self.calls = f"unix://{self.home}/d.sock"
        self.environment = {
            **{key: value for key, value in os.environ.items() if not key.startswith("AGENTANYCAST_")},
            "HOME": self.home,
            "AGENTANYCAST_KEY_PATH": f"{self.home}/key",
            "AGENTANYCAST_STORE_PATH": f"{self.home}/data",
            "AGENTANYCAST_GRPC_LISTEN": self.calls,
            "AGENTANYCAST_LISTEN_ADDRS": "/ip4/127.0.0.1/tcp/0",
            "AGENTANYCAST_ENABLE_MDNS": "false",
            **{"AGENTANYCAST_" + key: value for key, value in (settings or {}).items()},
        }
        self.start()

    def start(self) -> None:
        with open(f"{self.home}/log", "ab") as log:
            self.process = subprocess.Popen(
                self.net.inside(str(self.program)) if self.net else [self.program],
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                env=self.environment,
                preexec_fn=_die_with_parent,
            )
        assert self.process.stdout
        self.id = self.process.stdout.readline().strip().removeprefix("PEER_ID=")
        if not self.id:
            raise RuntimeError(f"agentanycastd does not start: {self.log()[-1000:]}")

    @property
    def address(self) -> str:
        """Where it listens, as it says itself."""
        assert self.process.stdout
        return self.process.stdout.readline().strip().removeprefix("LISTEN_ADDR=")

    def log(self) -> str:
        return pathlib.Path(f"{self.home}/log").read_text(errors="replace")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait(10)

    def end(self) -> None:
        self.process.terminate()
        self.process.wait(15)
        self.folder.cleanup()

    def serves(self, seconds: float = 10) -> bool:
        return bool(poll(seconds, lambda: os.path.exists(f"{self.home}/d.sock"), 0.01))

    def memory(self, what: str = "VmRSS") -> int:
        """Bytes; VmHWM: the most since `forget_peak`."""
        text = pathlib.Path(f"/proc/{self.process.pid}/status").read_text()
        found = re.search(rf"{what}:\s+(\d+)", text)
        assert found
        return int(found[1]) << 10

    def forget_peak(self) -> None:
        pathlib.Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")

    def idle_memory(self) -> int:
        """Memory once it is the same for a quarter of a second."""
        last, since = self.memory(), time.monotonic()
        while time.monotonic() - since < 0.25:
            time.sleep(0.05)
            if abs(self.memory() - last) > 256 << 10:
                last, since = self.memory(), time.monotonic()
        return last
