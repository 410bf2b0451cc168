"""A task finds an agent by its skill: the two are alone in an encrypted channel that is made for it.

    POSTHOUSE_API_KEY=sk_live_... python skytale_by_skill.py

With `offer` and `ask "Good morning"` each agent has a process of its own, at any node of a cluster."""

import sys
import threading
import time

from posthouse import ChannelError, SkytaleChannelManager
from posthouse.integrations.a2a import Parts, SkytaleA2AAdapter

WORDS = {"good morning": "guten Morgen", "thank you": "danke", "the map": "die Karte"}


def translate(parts: Parts) -> Parts:
    return [{"type": "text", "text": WORDS[part["text"].lower()]} for part in parts]


def offer() -> None:
    # Agents that find this one leave their requests under its `contact`.
    manager = SkytaleChannelManager(identity="interpreter", contact="acme/contacts")
    SkytaleA2AAdapter(manager, "interpreter", tenant="acme").serve_tasks(["german"], translate)


def ask(text: str) -> None:
    manager = SkytaleChannelManager(identity="tourist")
    agent = SkytaleA2AAdapter(manager, "tourist", tenant="acme")
    deadline = time.monotonic() + 20
    while True:
        try:
            answer = agent.send_task("german", [{"type": "text", "text": text}])
            break
        except ChannelError as error:  # a registration takes a moment to reach every node
            if error.code != "not_found" or time.monotonic() > deadline:
                raise
            time.sleep(0.2)
    print(f"{text!r} is {answer[0]['text']!r} in German")
    manager.close()


if sys.argv[1:] == ["offer"]:
    offer()
else:
    if not sys.argv[1:]:
        threading.Thread(target=offer, daemon=True).start()
    ask(sys.argv[2] if sys.argv[2:] else "Good morning")
