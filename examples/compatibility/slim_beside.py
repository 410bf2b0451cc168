"""A SLIM app and an agent at one relay: a gateway hands what the app says into an encrypted channel.

pip install slim-bindings
POSTHOUSE_API_KEY=sk_live_... python slim_beside.py"""

import argparse
import asyncio
import datetime
import json
import os
import pathlib
import sys
import tempfile
import urllib.request

import slim_bindings as slim
from posthouse import SkytaleChannelManager
from slim_hello import SECRET, client_config

RELAY = os.environ.get("POSTHOUSE_RELAY") or os.environ.get("SKYTALE_RELAY", "http://127.0.0.1:5000")
API = os.environ.get("POSTHOUSE_URL") or os.environ.get("SKYTALE_API_URL", "http://127.0.0.1:8080")
KEY = os.environ.get("POSTHOUSE_API_KEY") or os.environ.get("SKYTALE_API_KEY") or sys.exit("set POSTHOUSE_API_KEY")
ROOM = "acme/examples/slim"
MINUTE = datetime.timedelta(minutes=1)


def write_token(path: str) -> None:
    """SLIM apps show a token, which the API makes of the key."""
    key = {"Authorization": "Bearer " + KEY}
    with urllib.request.urlopen(urllib.request.Request(API + "/v1/tokens", b"", key)) as answer:
        pathlib.Path(path).write_text(json.load(answer)["token"])


async def main(token: str) -> None:
    alice, gateway = SkytaleChannelManager(identity="alice"), SkytaleChannelManager(identity="gateway")
    alice.create(ROOM)
    gateway.join_with_token(ROOM, alice.invite(ROOM))

    slim.initialize_with_defaults()
    service = slim.get_global_service()
    node = await service.connect_async(client_config(argparse.Namespace(url=RELAY, token=token, ca=None)))
    app = service.create_app_with_secret(slim.Name("acme", "examples", "gateway"), SECRET)
    await app.subscribe_async(app.name(), node)

    words = ("acme/examples/sensor", "--to", "acme/examples/gateway", "--say", "21 degrees", "--token", token)
    hello = pathlib.Path(__file__).with_name("slim_hello.py")
    sensor = await asyncio.create_subprocess_exec(sys.executable, hello, RELAY, *words)
    session = await app.listen_for_session_async(MINUTE)
    said = await session.get_message_async(timeout=MINUTE)
    gateway.send(ROOM, said.payload)
    print("alice reads:", alice.receive(ROOM), flush=True)
    await (await session.publish_async(b"passed on", None, None)).wait_async()
    await sensor.wait()


with tempfile.TemporaryDirectory() as folder:
    file = os.path.join(folder, "token.jwt")
    write_token(file)
    asyncio.run(main(file))
