#!/usr/bin/env python3
"""Checks of the installed portable wheel on a machine that runs no node, such as a Mac.

It imports nothing of the checkout. The workflows run it on macOS, Windows and Alpine, and platforms.py on its beds."""

import http.server
import tempfile
import threading
import unittest

import posthouse

KEY = "sk_live_" + "0" * 32


class Refusing(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.keys.append(self.headers["Authorization"])
        self.send_error(self.server.status)

    do_GET = do_POST

    def log_message(self, *_):
        pass


class WithoutNode(unittest.TestCase):
    def setUp(self):
        self.server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Refusing))
        self.server.keys = []
        threading.Thread(target=self.server.serve_forever).start()
        self.addCleanup(self.server.shutdown)
        self.directory = self.enterContext(tempfile.TemporaryDirectory(suffix=" grün"))

    def agent(self):
        url = f"http://127.0.0.1:{self.server.server_port}"
        return posthouse.BlockingAgent("visitor", url, KEY, data_dir=self.directory)

    def test_an_agent_on_the_module_keeps_its_key_in_its_directory(self):
        self.server.status = 503
        with self.agent() as agent:
            self.assertEqual(agent.health.backend, "wasm")
            fingerprint = agent.fingerprint
        with self.agent() as agent:
            self.assertEqual(agent.fingerprint, fingerprint)

    def test_a_refused_key_is_reported(self):
        self.server.status = 401
        with self.assertRaises(posthouse.AuthError), self.agent() as agent:
            agent.call("shout", "hello", timeout=60)
        self.assertIn(f"Bearer {KEY}", self.server.keys)


if __name__ == "__main__":
    unittest.main()
