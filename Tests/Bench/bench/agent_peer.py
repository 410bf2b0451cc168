#!/usr/bin/env python3
"""One agent of a published package for `bench agent`, as `agentbench` is one of ours: a line of work on standard
input, a line of JSON on standard output.

  agent_peer.py posthouse|skytale_sdk|slim_bindings sender|reader RELAY API FOLDER CHANNEL"""

import asyncio
import datetime
import importlib
import json
import os
import sys
import time
from collections.abc import Callable
from typing import Any

# Messages on their way at most, and how many the reader takes before it says so.
WINDOW, STEP = 32, 8


class Skytale:
    """skytale-sdk, or posthouse: their names are the same."""

    def __init__(self, package: str, role: str, relay: str, api: str, folder: str, channel: str) -> None:
        self.sdk = importlib.import_module(package)
        self.role, self.relay, self.folder, self.name = role, relay, folder, channel
        self.more: dict[str, Any] = {"api_url": api} if package == "posthouse" else {}
        self.crowd: list[Any] = []

    def agent(self, identity: str) -> Any:  # noqa: ANN401
        return self.sdk.SkytaleClient(self.relay, f"{self.folder}/{identity}", identity.encode(), **self.more)

    def begin(self) -> str:
        self.client = self.agent(self.role)
        if self.role == "reader":
            return bytes(self.client.generate_key_package()).hex()
        self.channel = self.client.create_channel(self.name)
        return ""

    def add(self, package: str) -> str:
        return bytes(self.channel.add_member(bytes.fromhex(package))).hex()

    def join(self, welcome: str) -> None:
        self.channel = self.client.join_channel(self.name, bytes.fromhex(welcome))
        self.messages = iter(self.channel.messages())

    def sender(self) -> Callable[[bytes], object]:
        # What skytale-sdk calls `send` does not wait for the relay.
        send: Callable[[bytes], object] = getattr(self.channel, "post", self.channel.send)
        return send

    def taker(self) -> Callable[[], object]:
        return lambda: next(self.messages)

    def another(self) -> None:
        agent = self.agent(f"agent{len(self.crowd)}")
        self.crowd.append((agent, agent.create_channel(f"{self.name}-{len(self.crowd)}")))


class Slim:
    """slim-bindings: a group with MLS; the sender is its moderator."""

    def __init__(self, package: str, role: str, relay: str, api: str, folder: str, channel: str) -> None:
        self.slim = importlib.import_module(package)
        self.role, self.relay, self.channel = role, relay, channel
        self.loop = asyncio.new_event_loop()
        self.connection: Any = None
        self.crowd: list[Any] = []

    def name(self, text: str) -> Any:  # noqa: ANN401
        return self.slim.Name(*text.split("/"))

    async def app(self, name: str) -> Any:  # noqa: ANN401
        slim = self.slim
        if self.connection is None:
            if hasattr(slim, "uniffi_set_event_loop"):
                slim.uniffi_set_event_loop(asyncio.get_running_loop())
            tracing = slim.new_tracing_config()
            tracing.log_level = "error"
            slim.initialize_with_configs(
                runtime_config=slim.new_runtime_config(),
                tracing_config=tracing,
                service_config=[slim.new_service_config()],
            )
            config = slim.new_insecure_client_config(self.relay)
            self.connection = await slim.get_global_service().connect_async(config)
        app = slim.get_global_service().create_app_with_secret(
            self.name(name), "a-shared-secret-of-the-benchmark-0123456789"
        )
        await app.subscribe_async(app.name(), self.connection)
        return app

    def begin(self) -> str:
        return self.loop.run_until_complete(self.open())

    async def open(self) -> str:
        own = f"{self.channel}-{self.role}"
        self.member = await self.app(own)
        if self.role == "reader":
            return own
        self.session = await self.found(self.member, self.channel)
        return ""

    async def found(self, member: Any, channel: str) -> Any:  # noqa: ANN401
        """A group with this member alone."""
        fields: dict[str, Any] = {"session_type": self.slim.SessionType.GROUP, "max_retries": 5, "metadata": {}}
        fields["interval"] = datetime.timedelta(seconds=3)
        if hasattr(self.slim, "MlsSettings"):
            fields["mls_settings"] = self.slim.MlsSettings(
                header_integrity_validation_percent=100, max_seen_control_message_ids_size=None
            )
        else:
            fields["enable_mls"] = True
        opening = await member.create_session_async(self.slim.SessionConfig(**fields), self.name(channel))
        await opening.completion.wait_async()
        return opening.session

    def add(self, name: str) -> str:
        async def invite() -> None:
            await self.member.set_route_async(self.name(name), self.connection)
            await (await self.session.invite_async(self.name(name))).wait_async()

        self.loop.run_until_complete(invite())
        return ""

    def join(self, _: str) -> None:
        limit = datetime.timedelta(seconds=30)
        self.session = self.loop.run_until_complete(self.member.listen_for_session_async(limit))

    def sender(self) -> Callable[[bytes], object]:
        return lambda data: self.loop.run_until_complete(self.session.publish_async(data, None, None))

    def taker(self) -> Callable[[], object]:
        limit = datetime.timedelta(seconds=30)
        return lambda: self.loop.run_until_complete(self.session.get_message_async(timeout=limit))

    def another(self) -> None:
        async def founder() -> tuple[Any, Any]:
            name = f"{self.channel}-{len(self.crowd)}"
            member = await self.app(name)
            return member, await self.found(member, f"{name}-group")

        self.crowd.append(self.loop.run_until_complete(founder()))


def send(agent: Skytale | Slim, taken: int, size: int, count: int) -> None:
    data, room, publish = b"x" * size, WINDOW, agent.sender()
    for _ in range(count):
        if room == 0:
            room += STEP * len(os.read(taken, WINDOW))
        publish(data)
        room -= 1
    while room < WINDOW:
        room += STEP * len(os.read(taken, WINDOW))


def take(agent: Skytale | Slim, taken: int, _: int, count: int) -> None:
    following = agent.taker()
    for number in range(1, count + 1):
        following()
        if number % STEP == 0:
            os.write(taken, b".")


def main() -> None:
    package, role, relay, api, folder, channel = sys.argv[1:]
    kind = Slim if package == "slim_bindings" else Skytale
    agent = kind(package, role, relay, api, folder, channel)
    taken = os.open(f"{folder}/taken", os.O_RDWR)
    for line in sys.stdin:
        call, *words = line.rstrip("\n").split(" ")
        answer: dict[str, Any] = {}
        try:
            if call in ("send", "take"):
                size, count = int(words[0]), int(words[1])
                used, began = time.process_time(), time.monotonic()
                (send if call == "send" else take)(agent, taken, size, count)
                answer["clock"] = 1e6 * (time.monotonic() - began) / count
                answer["processor"] = 1e6 * (time.process_time() - used) / count
            elif call == "agents":
                for _ in range(int(words[0])):
                    agent.another()
            else:
                text = getattr(agent, call)(*words)
                if text is not None:
                    answer["text"] = text
        except BaseException as error:  # skytale-sdk's panics are no Exception
            answer = {"error": f"{call}: {type(error).__name__} {error}"}
        print(json.dumps(answer), flush=True)
    os._exit(0)  # threads of the packages would keep the process


if __name__ == "__main__":
    main()
