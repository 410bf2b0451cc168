#!/usr/bin/python3
"""The stand-in for systemctl and loginctl on hosts of hosts.py whose units the product writes. It knows a unit only
by its file. `systemctl boot` is its own, and starts the enabled units. /run/refused lists verbs that fail."""

import contextlib
import os
import pathlib
import re
import shlex
import signal
import subprocess
import sys
import time

IS_USER = "--user" in sys.argv
UNITS = pathlib.Path.home() / ".config/systemd/user" if IS_USER else pathlib.Path("/etc/systemd/system")
TARGET = "default.target" if IS_USER else "multi-user.target"
STATE = pathlib.Path.home() / "units"


def read(unit: str) -> dict[str, str]:
    lines = re.findall(r"^(\w+)=(.*)$", (UNITS / unit).read_text(), re.MULTILINE)
    return {key: value.replace("%%", "%") for key, value in lines}


def running(unit: str) -> int | None:
    with contextlib.suppress(OSError):
        pid = int((STATE / f"{unit}.pid").read_text())
        if pathlib.Path(f"/proc/{pid}/cmdline").read_bytes():
            return pid
    return None


def start(unit: str) -> None:
    keys = read(unit)
    variables = dict(word.split("=", 1) for word in shlex.split(pathlib.Path(keys["EnvironmentFile"]).read_text()))
    STATE.mkdir(exist_ok=True)
    with open(STATE / f"{unit}.log", "a") as log:
        process = subprocess.Popen(
            shlex.split(keys["ExecStart"].replace("$$", "$")),
            env=variables,
            cwd=keys["WorkingDirectory"].removeprefix("-"),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    (STATE / f"{unit}.pid").write_text(str(process.pid))


def stop(unit: str) -> None:
    if pid := running(unit):
        os.kill(pid, signal.SIGTERM)
    while running(unit):
        time.sleep(0.05)


def show(name: str, unit: str) -> str:
    return {
        "LoadState": "loaded" if (UNITS / unit).exists() else "not-found",
        "ActiveState": "active" if running(unit) else "failed",
        "SubState": "running" if running(unit) else "failed",
    }[name]


def main() -> None:
    if "SITE" not in os.environ:
        sys.exit("runs only on a host of the tests")
    verb, *rest = (word for word in sys.argv[1:] if not word.startswith("--"))
    refused = pathlib.Path("/run/refused")
    if refused.exists() and verb in refused.read_text().split():
        sys.exit(f"Failed to {verb}: Access denied")
    unit = rest[-1].removesuffix(".service") + ".service" if rest else ""
    match verb:
        case "show":
            print(show(rest[0], unit))
        case "restart":
            stop(unit)
            start(unit)
        case "enable":
            link = UNITS / f"{read(unit)['WantedBy']}.wants" / unit
            link.parent.mkdir(exist_ok=True)
            link.unlink(missing_ok=True)
            link.symlink_to(UNITS / unit)
        case "disable":
            (UNITS / f"{TARGET}.wants" / unit).unlink(missing_ok=True)
            if "--now" in sys.argv:
                stop(unit)
        case "enable-linger":
            STATE.mkdir(exist_ok=True)
            (STATE / "linger").touch()
        case "show-user":
            print("yes" if (STATE / "linger").exists() else "no")
        case "boot":
            if not IS_USER or (STATE / "linger").exists():
                for link in UNITS.glob(f"{TARGET}.wants/posthoused*"):
                    start(link.name)
        case "daemon-reload" | "reset-failed":
            pass
        case _:
            sys.exit(f"the tests have no stand-in for: {sys.argv}")


if __name__ == "__main__":
    main()
