"""Files, signals and child processes behave alike on every system.

These tests require neither a node nor pytest, so `python test_system.py` runs them on Windows and macOS too."""

import concurrent.futures
import errno
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

from posthouse import Agent, testing
from posthouse._system import files

IS_WINDOWS = sys.platform == "win32"
SECONDS = 90

# The signal comes while the main thread waits. Windows delivers it in a new thread.
WAITER = """
import asyncio, os, signal, sys, threading
from posthouse._calls.sigterm import SigtermListener
from posthouse._calls.threads import run_blocking
from posthouse._system import signals
signal.signal(signal.SIGINT, signal.default_int_handler)
send = signal.raise_signal if sys.platform == "win32" else lambda number: os.kill(os.getpid(), number)
async def after(number, wait):
    threading.Timer(0.3, send, [number]).start()
    await wait()
async def beside_a_blocking_agent():
    run_blocking(asyncio.sleep(0))
    await after(signal.SIGINT, asyncio.Event().wait)
async def stop(number):
    stopped = asyncio.Event()
    signals.on_stop(stopped.set)
    await after(number, stopped.wait)
for run, work in ((asyncio.run, beside_a_blocking_agent()), (run_blocking, after(signal.SIGINT, asyncio.Event().wait))):
    try:
        run(work)
    except KeyboardInterrupt:
        print("interrupted", flush=True)
for run in (asyncio.run, run_blocking, asyncio.SelectorEventLoop().run_until_complete):
    with SigtermListener(1) as listener:
        run(after(signals.TERMINATE, listener.wait))
    print("drained", flush=True)
for number in (signal.SIGINT, signals.TERMINATE):
    asyncio.run(stop(number))
    print("stopped", flush=True)
"""

# An MCP server whose tool shows its arguments. With PORT, it hangs beside a child that holds a connection to that port.
SERVER = """
import json, os, subprocess, sys
print("the server's log", file=sys.stderr, flush=True)
if port := os.environ.get("PORT"):
    subprocess.run([sys.executable, "-c", f"import socket; socket.create_connection(('127.0.0.1', {port})).recv(1)"])
tool = {"name": "show", "description": json.dumps(sys.argv[1:]) + " \\u65e5", "inputSchema": {"type": "object"}}
for request in map(json.loads, sys.stdin):
    if "id" in request:
        result = {"protocolVersion": "2025-06-18", "capabilities": {"tools": {}}, "tools": [tool]}
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}), flush=True)
"""


class InFolder(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="a b ")))
        self.enterContext(mock.patch.dict(os.environ))


class Files(InFolder):
    def secret(self, name="alice", **settings):
        """The agent is never opened, so it does not use its address."""
        return Agent(name, "http://127.0.0.1:0", **settings).skill_secret

    def test_each_name_has_a_directory_of_its_own_in_the_systems_place(self):
        os.environ.update(XDG_STATE_HOME="", HOME=str(self.folder), LOCALAPPDATA=str(self.folder))
        names = ["alice", "Alice", "alice.", "CON", "a:b*?", "../x", "\u00e9", "e\u0301", "x" * 127, "x" * 1024]
        self.assertEqual(len({self.secret(name) for name in names}), len(names))
        agents = self.folder / ("" if IS_WINDOWS else ".local/state") / "posthouse/agents"
        self.assertEqual((agents / "616c696365/skill-secret").read_bytes(), f"{self.secret()}\n".encode())
        self.assertEqual((agents / ("78" * 127)).exists(), not IS_WINDOWS)

    def test_replicas_that_race_get_one_secret_also_without_hard_links(self):
        for name, link in {"links": os.link, "none": OSError(errno.EPERM, "no links")}.items():
            folder = self.folder / f"日本 {name}"
            with mock.patch("os.link", side_effect=link), concurrent.futures.ThreadPoolExecutor(8) as pool:
                secrets = set(pool.map(lambda one: self.secret(data_dir=one), [folder] * 8))
                files.create_secret(str(folder / "skill-secret"), b"late")
            self.assertEqual(secrets, {self.secret(data_dir=folder)})
            self.assertEqual(os.listdir(folder), ["skill-secret"])

    def test_a_new_secret_is_private_and_a_shared_one_is_not(self):
        path = self.folder / "token"
        os.environ["USERPROFILE"] = str(self.folder).upper()
        files.create_secret(str(path), b"secret")
        with files.open_secret(str(path)) as file:
            self.assertTrue(files.is_private(file))
            path.chmod(0o644)
            os.environ["USERPROFILE"] = str(self.folder / "another")
            self.assertFalse(files.is_private(file))

    def test_a_relay_without_its_program_names_the_remedy(self):
        with self.assertRaisesRegex(FileNotFoundError, "container image"):
            testing.Relay(program=str(self.folder / "posthoused"))


class Signals(unittest.TestCase):
    def test_signals_end_every_kind_of_wait(self):
        done = subprocess.run([sys.executable, "-c", WAITER], capture_output=True, text=True, timeout=SECONDS)
        self.assertEqual(done.stdout.split(), ["interrupted"] * 2 + ["drained"] * 3 + ["stopped"] * 2, done.stderr)


class McpWorker(InFolder):
    def start(self, *arguments):
        """Starts the worker with a server that is installed as npm installs `npx`."""
        script = self.folder / "server.py"
        script.write_text(SERVER)
        (self.folder / "serve.cmd").write_text(f'@"{sys.executable}" "{script}" %*\n')
        (self.folder / "serve").write_text(f'#!/bin/sh\n"{sys.executable}" "{script}" "$@"\n')
        (self.folder / "serve").chmod(0o755)
        os.environ.update(PATH=f"{self.folder}{os.pathsep}{os.environ['PATH']}", PYTHONIOENCODING="cp1252")
        line = [sys.executable, "-m", "posthouse.integrations.mcp_worker", "demo", "--list", "--", "serve", *arguments]
        worker = self.enterContext(subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True))
        self.addCleanup(worker.kill)
        return worker

    def test_a_script_gets_its_arguments_and_its_output_is_shown(self):
        arguments = ["-y", "@scope/name", "two words", "", "db?a=1&b=2", "C:\\my files\\", '{"a": "b|c"}']
        output, log = self.start(*arguments).communicate(timeout=SECONDS)
        self.assertIn(json.dumps(arguments) + " \\u65e5", output, log)
        self.assertIn("the server's log", log)

    def test_an_argument_is_never_expanded(self):
        output = "".join(self.start("%path%").communicate(timeout=SECONDS))
        self.assertIn("run its program directly" if IS_WINDOWS else '["%path%"]', output)

    def test_a_killed_worker_leaves_no_process(self):
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(SECONDS)
        os.environ["PORT"] = str(listener.getsockname()[1])
        worker = self.start()
        connection = self.enterContext(listener.accept()[0])
        connection.settimeout(SECONDS)
        worker.kill()
        try:
            rest = connection.recv(1)
        except ConnectionResetError:
            rest = b""
        self.assertEqual(rest, b"")


if __name__ == "__main__":
    unittest.main()
