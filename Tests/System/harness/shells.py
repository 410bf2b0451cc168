"""Interactive shells on a pseudo-terminal, with the CLI's completion."""

import os
import pathlib
import select
import subprocess
import time

# The command that starts each shell, and the line that loads its script.
SHELLS = {
    "bash": (["bash", "--norc", "-i"], "source <(posthouse completion bash)"),
    "zsh": (["zsh", "-f", "-i"], "bindkey -e; autoload compinit; compinit -uD; source <(posthouse completion zsh)"),
    "fish": (["fish", "--no-config", "-i"], "fish_default_key_bindings; posthouse completion fish | source"),
}


class Shell:
    """An interactive shell on a pseudo-terminal."""

    def __init__(self, command: list[str], home: pathlib.Path, environment: dict[str, str]) -> None:
        self.result = home / "recorded"
        self.terminal, other = os.openpty()
        self.process = subprocess.Popen(
            ["setsid", "--ctty", *command], stdin=other, stdout=other, stderr=other, cwd=home, env=environment
        )
        os.close(other)

    def enter(self, keys: str) -> str:
        """Types a line that runs `record` and returns the last argument of `record`."""
        self.result.unlink(missing_ok=True)
        os.write(self.terminal, keys.encode() + b"\n")
        screen, deadline = b"", time.monotonic() + 30
        while not self.result.exists():
            if time.monotonic() > deadline:
                raise TimeoutError(f"{keys!r} left this on the screen: {screen[-600:]!r}")
            if select.select([self.terminal], [], [], 0.01)[0]:
                screen += os.read(self.terminal, 65536)
        return self.result.read_text()

    def complete(self, typed: str) -> str:
        # Tab, then Ctrl-A to put `record` in front.
        return self.enter(f"{typed}\t\x01record ")

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self.terminal)


def prepare_home(home: pathlib.Path, programs: pathlib.Path) -> dict[str, str]:
    """Installs the command `record` and returns the environment for a Shell."""
    (home / "record").write_text('#!/bin/sh\nshift $(($# - 1)); printf %s "$1" >part && mv part recorded\n')
    (home / "record").chmod(0o755)
    # Without this folder, fish starts to parse all man pages in the background.
    (home / ".local/share/fish/generated_completions").mkdir(parents=True)
    path = f"{programs}:{home}:/usr/bin:/bin"
    return {"PATH": path, "HOME": str(home), "TERM": "xterm", "LANG": "C.UTF-8"}
