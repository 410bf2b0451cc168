"""The process of harness/workload.py. Reads its agent's settings and then commands, as lines of JSON."""

import ctypes
import json
import logging
import os
import struct
import sys
import tempfile
import threading
import uuid
from typing import Any

CLONE_NEWNS = 0x20000
SYS_MOUNT_SETATTR = 442
AT_FDCWD = -100
AT_RECURSIVE = 0x8000
MOUNT_ATTR_RDONLY = 1
MS_PRIVATE = 1 << 18
PRINTING = threading.Lock()


def make_read_only() -> None:
    """Enters a mount namespace of its own, in which every mount is read-only. Modes of files would not stop root."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(CLONE_NEWNS):
        raise OSError(ctypes.get_errno(), "cannot make a mount namespace")
    attributes = struct.pack("4Q", MOUNT_ATTR_RDONLY, 0, MS_PRIVATE, 0)
    if libc.syscall(SYS_MOUNT_SETATTR, AT_FDCWD, b"/", AT_RECURSIVE, attributes, ctypes.c_size_t(len(attributes))):
        raise OSError(ctypes.get_errno(), "cannot make the mounts read-only")


def say(**fields: object) -> None:
    with PRINTING:
        print(json.dumps(fields), flush=True)


class Commands:
    """All but `result` and `state` work with version 0.2.0 of the package too."""

    def __init__(self, agent: Any) -> None:  # noqa: ANN401
        self._agent = agent
        self.call = agent.call
        self.trust_skill = agent.trust_skill

    def serve(self, skill: str, **terms: object) -> str:
        """Returns the skill's fingerprint. No two runs of the handler have the same result."""

        @self._agent.skill(skill, **terms)
        def handler(call: Any) -> dict[str, object]:  # noqa: ANN401
            caller = [call.caller.name, call.caller.tenant, call.caller.is_verified]
            run = {"input": call.input, "attempt": call.attempt, "caller": caller, "unique": uuid.uuid4().hex}
            say(run=run)
            return run

        self._agent.start()
        return self._agent.fingerprints[f"acme/{skill}"]

    def submit(self, skill: str, request: object, **options: object) -> None:
        self._agent.submit(skill, request, **options)

    def result(self, skill: str, key: str) -> object:
        return self._agent.handle(skill, key).result(100)

    def state(self, skill: str) -> str:
        return self._agent.health.skills[skill].state

    def skill_secret(self) -> str:
        return self._agent.skill_secret

    def writable(self) -> list[str]:
        found = []
        for folder in (os.environ["HOME"], "/tmp", "/var/tmp", "/dev/shm"):
            try:
                tempfile.TemporaryFile(dir=folder).close()
            except OSError:
                continue
            found.append(folder)
        return found

    def run(self, number: int, command: str, arguments: list[object], named: dict[str, object]) -> None:
        try:
            say(number=number, value=getattr(self, command)(*arguments, **named))
        except Exception as error:
            say(number=number, error=[getattr(error, "code", type(error).__name__), str(error)])


def main() -> None:
    if "--read-only" in sys.argv:
        make_read_only()
    import posthouse

    logging.basicConfig()
    with posthouse.BlockingAgent(**json.loads(sys.stdin.readline())) as agent:
        commands = Commands(agent)
        for line in sys.stdin:
            threading.Thread(target=commands.run, args=json.loads(line), daemon=True).start()


if __name__ == "__main__":
    main()
