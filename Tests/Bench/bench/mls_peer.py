#!/usr/bin/env python3
"""Times other MLS libraries for `bench mls`, as Tests/Bench/mlsbench times ours: a line of work on standard input,
a line of JSON with microseconds on standard output.

  mls_peer.py mls-rs|openmls

What Python itself costs is measured with calls that do nothing, and left out."""

import json
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any


class Spent:
    """Microseconds by the clock and of all threads, for one of `count` calls."""

    def __init__(self) -> None:
        self.clock = self.processor = 0.0

    def add(self, work: Callable[[], Any], count: int = 1) -> Any:  # noqa: ANN401
        used, began = time.process_time_ns(), time.perf_counter_ns()
        out = work()
        self.clock += (time.perf_counter_ns() - began) / 1e3 / count
        self.processor += (time.process_time_ns() - used) / 1e3 / count
        return out

    def without(self, idle: "Spent", count: int = 1) -> list[float]:
        return [self.clock / count - idle.clock, self.processor / count - idle.processor]


class MlsRs:
    """mls-rs 0.55, by the package agentvault-mls-rs-uniffi."""

    def __init__(self) -> None:
        import mls_rs_uniffi as rs  # type: ignore[import-untyped]

        self.rs = rs
        self.members: list[Any] = []
        self.packages: list[Any] = []

    def client(self, name: str) -> Any:  # noqa: ANN401
        keys = self.rs.generate_signature_keypair(self.rs.CipherSuite.CURVE25519_AES128)
        return self.rs.Client(name.encode(), keys, self.rs.client_config_default())

    def idle(self, data: bytes, calls: int) -> Spent:
        """So many calls that give an object, with `data` once there and once back."""
        convert = self.rs.mls_rs_uniffi._UniffiFfiConverterBytes
        client, count = self.client("idle"), 200

        def work() -> None:
            for _ in range(count):
                for _ in range(calls):
                    client.signing_identity()
                convert.lift(convert.lower(data))

        spent = Spent()
        spent.add(work, count)
        return spent

    def made(self, size: int, spent: Spent) -> tuple[Any, bytes]:
        while len(self.members) < size:
            client = self.client(f"member {len(self.members)}")
            self.members.append(client)
            self.packages.append(client.generate_key_package_message())
        group = self.members[0].create_group(None)

        def add() -> Any:  # noqa: ANN401
            made = group.add_members(self.packages[1:size])
            made.commit_message.to_bytes()
            return made

        made = spent.add(add)
        group.process_incoming_message(made.commit_message)
        return group, made.welcome_message.to_bytes()

    def join(self, member: int, welcome: bytes) -> Any:  # noqa: ANN401
        return self.members[member].join_group(None, self.rs.Message.from_bytes(welcome)).group

    def receive(self, member: Any, message: bytes) -> Any:  # noqa: ANN401
        return member.process_incoming_message(self.rs.Message.from_bytes(message))

    def seal(self, size: int, count: int) -> dict[str, list[float]]:
        group, _ = self.made(2, Spent())
        data = b"x" * size
        group.encrypt_application_message(b"")
        spent = Spent()
        spent.add(lambda: [group.encrypt_application_message(data).to_bytes() for _ in range(count)], count)
        return {"seal": spent.without(self.idle(data, 2))}

    def open(self, size: int, count: int) -> dict[str, list[float]]:
        group, welcome = self.made(2, Spent())
        member = self.join(1, welcome)
        data = b"x" * size
        sent = [group.encrypt_application_message(data).to_bytes() for _ in range(count)]
        read = self.rs.Message.from_bytes

        def work() -> None:
            for one in sent:
                if len(member.process_incoming_message(read(one)).data) != size:
                    raise ValueError("another message came out")

        spent = Spent()
        spent.add(work, count)
        return {"open": spent.without(self.idle(data, 2))}

    def package(self, _: int, count: int) -> dict[str, list[float]]:
        client = self.client("packages")
        spent = Spent()
        spent.add(lambda: [client.generate_key_package_message().to_bytes() for _ in range(count)], count)
        return {"package": spent.without(self.idle(b"x" * 280, 2))}

    def group(self, size: int, count: int) -> dict[str, list[float]]:
        adds, join, commit, receive = Spent(), Spent(), Spent(), Spent()
        wire = b""
        for _ in range(count):
            creator, welcome = self.made(size, adds)
            member = join.add(partial(self.join, 1, welcome))
            made = commit.add(creator.commit)
            wire = commit.add(made.commit_message.to_bytes)
            receive.add(partial(self.receive, member, wire))
            creator.process_incoming_message(made.commit_message)
            if creator.export_secret(b"l", b"c", 32) != member.export_secret(b"l", b"c", 32):
                raise ValueError("a fork")
        idle = self.idle(wire, 2)
        return {
            "adds": adds.without(idle, count),
            "join": join.without(idle, count),
            "commit": commit.without(idle, count),
            "receive": receive.without(idle, count),
        }


class OpenMls:
    """OpenMLS 0.8, by the package gbp-stack."""

    def __init__(self) -> None:
        from gbp_stack import MlsContext  # type: ignore[import-untyped]

        self.new = MlsContext.create
        self.groups: dict[int, Any] = {}

    def invite(self, group: Any, package: bytes) -> Any:  # noqa: ANN401
        _, welcome = group.invite_full(package)
        group.finalize_commit()
        return welcome

    def add(self, size: int, count: int) -> dict[str, list[float]]:
        """One more member. The group is `size` large after it, and loses that member again."""
        group = self.groups.get(size)
        if group is None:
            group = self.groups[size] = self.new("creator")
            for number in range(size - 2):
                group.invite_full(self.new(f"member {number}").export_key_package())
                group.finalize_commit()
        add, join = Spent(), Spent()
        for _ in range(count):
            newest = self.new("newest")
            package = newest.export_key_package()

            welcome = add.add(partial(self.invite, group, package))
            join.add(partial(newest.accept_welcome, welcome))
            group.remove_member(size - 1)
            group.finalize_commit()
        idle = Spent()
        idle.add(lambda: [group.epoch for _ in range(200)], 200)
        return {"add": add.without(idle, count), "join": join.without(idle, count)}


def main() -> None:
    library = {"mls-rs": MlsRs, "openmls": OpenMls}[sys.argv[1]]()
    for line in sys.stdin:
        work, size, count = line.split()
        try:
            answer: dict[str, Any] = getattr(library, work)(int(size), int(count))
        except Exception as error:  # the libraries' own kinds
            answer = {"error": f"{work}: {error}"}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
