"""A conversation of two agents that runs beside a test's faults."""

import threading
from collections.abc import Callable

from harness.skytale_pair import Peer


class Chat:
    """Two agents with Skytale's interface meet in their channel, and send each other a message every half second."""

    def __init__(self, alice: Peer, bob: Peer) -> None:
        self.peers = [alice, bob]
        self.sent = [0, 0]
        self.got: list[list[str]] = [[], []]
        self.fault = ""
        self.over = threading.Event()
        alice.do("create")
        bob.do("join", token=alice.do("invite")["token"], seconds=60)
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self) -> None:
        try:
            while not self.over.is_set():
                for i, peer in enumerate(self.peers):
                    peer.do("send", text=f"{peer.role}:{self.sent[i]}")
                    self.sent[i] += 1
                for i, peer in enumerate(self.peers):
                    self.got[i] += peer.receive(self.sent[1 - i] - len(self.got[i]), seconds=10)
                self.over.wait(0.5)
        except (RuntimeError, OSError) as error:
            self.fault = f"{type(error).__name__}: {error}"

    def heard(self) -> int:
        """The number of messages that both agents have received."""
        return min(len(texts) for texts in self.got)

    def end(self, check: Callable[[str, object, str], object]) -> None:
        self.over.set()
        self.thread.join(60)
        for i, peer in enumerate(self.peers):
            other = self.peers[1 - i].role
            wanted = [f"{other}:{n}" for n in range(self.sent[1 - i])]
            check(
                f"{peer.role} got all that {other} said, in order",
                not self.fault and self.got[i] == wanted and len(wanted) > 5,
                self.fault or f"{len(self.got[i])} of {len(wanted)}",
            )
        for peer in self.peers:
            peer.end()
