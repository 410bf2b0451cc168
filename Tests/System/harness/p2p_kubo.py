"""kubo as a libp2p peer that speaks WebTransport only and knows no other peer. For a network namespace of its own."""

import json
import os
import pathlib
import subprocess
import tempfile
import urllib.error
import urllib.parse
import urllib.request

from harness.node import ROOT, _die_with_parent, poll

PROGRAM = ROOT / ".kubo/bin/ipfs"


class Kubo:
    def __init__(self) -> None:
        self.folder = tempfile.TemporaryDirectory(prefix="posthouse-kubo-")
        home = pathlib.Path(self.folder.name)
        environment = {"HOME": str(home), "IPFS_PATH": str(home), "IPFS_TELEMETRY": "off", "PATH": os.environ["PATH"]}
        subprocess.run([PROGRAM, "init", "--profile=test"], env=environment, check=True, capture_output=True)
        config = json.loads((home / "config").read_text())
        config["Bootstrap"] = []
        config["Routing"] = {"Type": "none"}
        config["Addresses"] |= {"Swarm": ["/ip4/127.0.0.1/udp/0/quic-v1/webtransport"], "Gateway": []}
        others = dict.fromkeys(["TCP", "QUIC", "Websocket", "WebRTCDirect"], False)
        config["Swarm"]["Transports"] = {"Network": others}
        config["AutoTLS"] = {"Enabled": False}
        (home / "config").write_text(json.dumps(config))
        with open(home / "log", "wb") as log:
            self.process = subprocess.Popen(
                [PROGRAM, "daemon"], env=environment, stdout=log, stderr=log, preexec_fn=_die_with_parent
            )
        if not poll(60, lambda: "Daemon is ready" in (home / "log").read_text(), 0.1):
            raise RuntimeError("kubo does not start: " + (home / "log").read_text()[-1000:])
        self.api = "http://127.0.0.1:" + (home / "api").read_text().split("/")[-1]
        own = self.call("id")[0]
        self.id, self.address = own["ID"], own["Addresses"][0]

    def call(self, command: str, *arguments: str, **options: object) -> list[dict]:
        """The objects of an answer of kubo's RPC API; an error is one with `Message`."""
        query = urllib.parse.urlencode([("arg", one) for one in arguments] + list(options.items()))
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            body = direct.open(f"{self.api}/api/v0/{command}?{query}", b"", timeout=30).read()
        except urllib.error.HTTPError as error:
            body = error.read()
        return [json.loads(line) for line in body.splitlines()]

    def connections(self, peer: str) -> list[dict]:
        return [one for one in self.call("swarm/peers", direction=True)[0]["Peers"] or [] if one["Peer"] == peer]

    def forget(self, peer: str) -> None:
        self.call("swarm/disconnect", "/p2p/" + peer)

    def end(self) -> None:
        self.process.terminate()
        self.process.wait(30)
        self.folder.cleanup()
