#!/usr/bin/env python3
"""An agent offers a skill; another sends it a task, and knows only the skill. Uses the published agentanycast package,
with Posthouse's agentanycastd on the PATH, and a relay's registry.

    translator.py --registry 127.0.0.1:50052 offer
    translator.py --registry 127.0.0.1:50054 ask "Good morning"

Registry and agents may be on any nodes of a cluster: registrations reach all of them."""

import argparse
import asyncio
import os
import signal
import sys
import tempfile
import time

try:
    from agentanycast import AgentCard, Artifact, IncomingTask, Message, Node, Part, Skill, SkillNotFoundError
except ImportError:
    sys.exit("translator.py: pip install agentanycast (ops/dev/setup does it for this repository's .venv)")

WORDS = {"good morning": "guten Morgen", "thank you": "danke", "the map": "die Karte"}


async def offer(home: str) -> None:
    card = AgentCard(name="translator", description="English to German", skills=[Skill(id="german", description="")])
    # Ended in good order, the node ends its daemon, too.
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    async with Node(card=card, home=home) as node:

        @node.on_task
        async def translate(task: IncomingTask) -> None:
            text = task.messages[0].parts[0].text or ""
            answer = WORDS.get(text.lower(), f"no idea what {text!r} is")
            await task.complete(artifacts=[Artifact(name="german", parts=[Part(text=answer)])])
            print(f"translated {text!r} for {task.peer_id}", flush=True)

        print(f"{node.peer_id} offers german", flush=True)
        await node.serve_forever()


async def ask(home: str, text: str) -> None:
    deadline = time.monotonic() + 20
    async with Node(card=AgentCard(name="traveller", description="asks"), home=home) as node:
        while True:
            try:
                handle = await node.send_task(Message(role="user", parts=[Part(text=text)]), skill="german")
                break
            except SkillNotFoundError:  # a registration takes a moment to reach every node
                if time.monotonic() > deadline:
                    sys.exit("nobody can german")
                await asyncio.sleep(0.2)
        task = await handle.wait(timeout=20)
        print(f"{text!r} is {task.artifacts[0].parts[0].text!r} in German")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--registry", default="127.0.0.1:50052", metavar="HOST:PORT")
    what = parser.add_subparsers(dest="what", required=True)
    what.add_parser("offer")
    what.add_parser("ask").add_argument("text")
    a = parser.parse_args()
    os.environ["AGENTANYCAST_REGISTRY_ADDRS"] = a.registry
    with tempfile.TemporaryDirectory(prefix="agent-") as home:
        asyncio.run(offer(home) if a.what == "offer" else ask(home, a.text))


if __name__ == "__main__":
    try:
        main()
    except (KeyboardInterrupt, asyncio.CancelledError):
        pass
