"""Channels by name, with buffered messages: for frameworks whose tools must not wait."""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping, Sequence

from . import _library
from ._orders import FoundAgent, Skill
from ._outbox import Posting, Sent
from .client import Channel, Offer, SkytaleClient
from .envelope import Envelope, Protocol
from .errors import SkytaleError


class _Listener:
    """Gathers a channel's messages in a thread of its own. When that ends, the next call says why."""

    def __init__(self, channel: Channel) -> None:
        self.channel = channel
        self.error: SkytaleError | None = None
        self._waiting: list[bytes] = []
        self._changed = threading.Condition()
        self._running = True
        threading.Thread(target=self._listen, name=f"posthouse {channel.name}", daemon=True).start()

    def _listen(self) -> None:
        error = SkytaleError(f"runtime error: {self.channel.name} was closed here", "closed")
        try:
            while self._running and not self.channel.is_closed:
                message = self.channel.receive(0.5)
                if message is not None:
                    with self._changed:
                        self._waiting.append(message)
                        self._changed.notify_all()
        except SkytaleError as cause:
            error = cause
        except Exception as cause:  # whatever it is, the program must hear of it
            error = SkytaleError(f"runtime error: the listener of {self.channel.name} died: {cause!r}")
            error.__cause__ = cause
        with self._changed:
            self.error = error
            self._changed.notify_all()

    def take(self, timeout: float) -> list[bytes]:
        _library.check_fork()
        end = time.monotonic() + timeout
        with self._changed:
            while not self._waiting and self.error is None and time.monotonic() < end:
                # In short turns: Ctrl-C is heard between them.
                self._changed.wait(min(0.05, max(0.0, end - time.monotonic())))
            messages, self._waiting = self._waiting, []
            if not messages and self.error is not None:
                raise self.error
            return messages

    def stop(self) -> None:
        self._running = False
        self.channel.close()


class SkytaleChannelManager:
    """An agent whose channels are used by name. Arguments go before ``SKYTALE_RELAY``, ``SKYTALE_API_URL``,
    ``SKYTALE_API_KEY``, ``SKYTALE_DATA_DIR`` and ``SKYTALE_REGISTRY``; ``SkytaleClient`` explains the others."""

    def __init__(
        self,
        identity: bytes | str,
        endpoint: str | None = None,
        data_dir: str | None = None,
        api_key: str | None = None,
        api_url: str | None = None,
        mock: bool = False,
        registry: str | None = None,
        contact: str | None = None,
        nearest: bool | None = None,
        quic: bool = True,
    ) -> None:
        self._client = SkytaleClient(
            endpoint or "",
            data_dir or "",
            identity,
            api_key,
            api_url,
            mock,
            registry=registry,
            contact=contact,
            nearest=nearest,
            quic=quic,
        )
        self.peer_id = self._client.peer_id
        self.is_closed = False
        self._listeners: dict[str, _Listener] = {}

    def _listen(self, channel: Channel) -> None:
        known = self._listeners.get(channel.name)
        # One that has ended belongs to an earlier membership.
        if known is None or known.error is not None:
            self._listeners[channel.name] = _Listener(channel)

    def _listener(self, name: str) -> _Listener:
        if self.is_closed:
            raise SkytaleError("runtime error: the agent was closed here", "closed")
        return self._listeners[name]

    def _channel(self, name: str) -> Channel:
        return self._listener(name).channel

    def create(self, channel_name: str) -> None:
        self._listen(self._client.create_channel(channel_name))

    def join(self, channel_name: str, welcome: bytes) -> None:
        self._listen(self._client.join_channel(channel_name, welcome))

    def join_with_token(self, channel_name: str, token: str, timeout: float = 60.0) -> None:
        self._listen(self._client.join_with_token(channel_name, token, timeout))

    def key_package(self) -> bytes:
        return self._client.generate_key_package()

    def add_member(self, channel_name: str, key_package: bytes) -> bytes:
        return self._channel(channel_name).add_member(key_package)

    def remove_member(self, channel_name: str, name: str) -> None:
        self._channel(channel_name).remove_member(name)

    def members(self, channel_name: str) -> list[str]:
        return self._channel(channel_name).members()

    def rotate_key(self, channel_name: str) -> None:
        self._channel(channel_name).rotate_keys()

    def invite(self, channel_name: str, max_uses: int = 1, ttl: int = 3600) -> str:
        return self._channel(channel_name).invite(max_uses, ttl)

    def send(self, channel_name: str, message: str | bytes) -> Sent:
        return self._channel(channel_name).send(message.encode() if isinstance(message, str) else message)

    def post(self, channel_name: str, message: str | bytes) -> Posting:
        """Sends without waiting for the relay; ``Channel.post`` says more."""
        return self._channel(channel_name).post(message.encode() if isinstance(message, str) else message)

    def flush(self, channel_name: str, timeout: float | None = None) -> None:
        """Waits until the relay has written all that was posted."""
        self._channel(channel_name).flush(timeout)

    def send_envelope(self, channel_name: str, envelope: Envelope) -> Sent:
        return self._channel(channel_name).send(envelope.serialize())

    def receive(self, channel_name: str, timeout: float = 5.0) -> list[str]:
        """All messages that wait; waits for the first one when there is none."""
        return [message.decode(errors="replace") for message in self._listener(channel_name).take(timeout)]

    def receive_latest(self, channel_name: str, timeout: float = 5.0) -> str | None:
        messages = self.receive(channel_name, timeout)
        return messages[-1] if messages else None

    def receive_envelopes(self, channel_name: str, timeout: float = 5.0) -> list[Envelope]:
        """The same as envelopes; other messages come in one of protocol ``raw``."""
        found = []
        for message in self._listener(channel_name).take(timeout):
            try:
                found.append(Envelope.deserialize(bytes(message)))
            except ValueError:
                found.append(Envelope(Protocol.RAW, "application/octet-stream", bytes(message)))
        return found

    def leave(self, channel_name: str, timeout: float | None = 30.0) -> None:
        """Leaves for good: deletes keys and unread messages; a running member takes this agent out of the group."""
        listener = self._listener(channel_name)
        listener.channel.leave(timeout)
        self._listeners.pop(channel_name, None)
        listener.stop()

    def close_for_all(self, channel_name: str, timeout: float | None = 30.0) -> None:
        """Ends the channel for all members."""
        self._channel(channel_name).close_for_all(timeout)

    def register(self, skills: Sequence[Skill | str], description: str = "", timeout: float | None = 30.0) -> None:
        """Makes these skills known at the registry, in place of those before, until ``close``."""
        self._client.register(skills, description, timeout)

    def discover(
        self, skill: str, tags: Mapping[str, str] | None = None, limit: int = 100, timeout: float | None = 30.0
    ) -> list[FoundAgent]:
        """Finds agents with this skill and all these tags."""
        return self._client.discover(skill, tags, limit, timeout)

    def invite_agent(self, channel_name: str, agent: FoundAgent, timeout: float = 60.0) -> None:
        """Asks an agent that ``discover`` found into the channel, and waits until it has accepted."""
        self._channel(channel_name).invite_agent(agent, timeout)

    def receive_offer(self, timeout: float | None = None) -> Offer | None:
        """The next request of another agent to join its channel; None: none in time, or no ``contact``."""
        return self._client.receive_offer(timeout)

    def accept(self, offer: Offer, timeout: float = 60.0) -> None:
        """Joins the channel; the agent that asked must run."""
        self._listen(offer.accept(timeout))

    def list_channels(self) -> list[str]:
        return sorted(self._listeners)

    def close(self) -> None:
        self.is_closed = True
        # Other threads may leave channels meanwhile.
        for listener in list(self._listeners.values()):
            listener.stop()
        self._listeners.clear()
        self._client.close()
