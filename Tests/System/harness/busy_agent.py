"""An agent in a process of its own, which serves skills, calls one again and again, and records all of that."""

import json
import subprocess
import sys
import threading
import time

from harness.node import poll

PROGRAM = """
import json, sys, threading, time, posthouse
lock = threading.Lock()

def note(kind, text=""):
    with lock:
        print(json.dumps([time.monotonic(), kind, text]), flush=True)

def attempt(kind, work, skill, text):
    try:
        work(skill, text, timeout=900 if kind == "submitted" else 30)
        note(kind, text)
    except posthouse.PosthouseError as error:
        note("failed", f"{error.code}: {error}")

def load(skill):
    while True:
        attempt("called", agent.call, skill, "load")
        time.sleep(pause)

def handle(call):
    note("served", call.input)
    time.sleep(pause)

credential, skills, pause = json.loads(input())
with posthouse.BlockingAgent(credential=credential, registry="off") as agent:
    for skill in skills:
        agent.skill(skill, description="A skill.")(handle)
    if skills:
        agent.start()
    note("ready")
    for verb, *words in map(json.loads, sys.stdin):
        if verb == "load":
            threading.Thread(target=load, args=words, daemon=True).start()
        else:
            attempt("submitted", agent.submit, *words)
"""


class BusyAgent:
    """`pause`: the seconds between two calls, and those that a handler takes."""

    def __init__(self, stack, credential, skills, pause):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.process = stack.enter_context(subprocess.Popen([sys.executable, "-c", PROGRAM], **pipes))
        self._events = []
        reader = threading.Thread(target=self._read)
        reader.start()
        stack.callback(reader.join)
        stack.callback(self.process.kill)
        self.send(credential, skills, pause)
        assert poll(120, lambda: self.texts("ready") or self.process.poll() is not None) == [""], "it does not start"

    def _read(self):
        for line in self.process.stdout:
            self._events.append(json.loads(line))

    def send(self, *words):
        print(json.dumps(words), file=self.process.stdin, flush=True)

    def submit(self, skill, text):
        began = time.monotonic()
        self.send("submit", skill, text)
        assert poll(60, lambda: text in self.texts("submitted")), self.texts("failed", began)

    def texts(self, kind, since=0):
        """The texts of the events `called`, `served`, `submitted` or `failed` after a monotonic time."""
        return [text for moment, one, text in list(self._events) if one == kind and moment > since]

    def last_work(self):
        return max(moment for moment, kind, _ in list(self._events) if kind != "failed")
