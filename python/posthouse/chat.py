"""An encrypted chat in a terminal.

  posthouse-chat acme/team/room   opens the channel and prints an invitation
  posthouse-chat --join TOKEN     answers, also from another terminal of the same user

It requires POSTHOUSE_API_KEY. The relay is the one at POSTHOUSE_URL, or the one on this machine."""

from __future__ import annotations

import argparse
import getpass
import sys
import threading

from . import _arguments
from ._agent import credential
from .channel import Channel
from .errors import PosthouseError
from .skytale import SkytaleClient

# Terminals of one user that chat at once without a --name.
TERMINALS = 16


def _printable(text: str) -> str:
    """Nothing that a sender wrote steers this terminal."""
    return "".join(letter if letter.isprintable() else "\N{REPLACEMENT CHARACTER}" for letter in text)


def _show(channel: Channel) -> None:
    while not channel.is_closed:
        try:
            for message in channel.messages():
                text = _printable(message.decode(errors="replace"))
                print(f"{_printable(message.sender)}: {text}", flush=True)
        except PosthouseError as error:
            print(f"posthouse-chat: {_printable(str(error))}", file=sys.stderr)
            if error.code != "messages_lost":
                return


def _client(name: str | None, directory: str) -> SkytaleClient:
    """The agent of that name; without one, of the user's name, with a number when another terminal has that agent."""
    if not name and (source := credential.find(None)):
        name = source.read().name
    user = name or _arguments.setting(None, "POSTHOUSE_IDENTITY") or getpass.getuser()
    for number in range(1, TERMINALS):
        try:
            return SkytaleClient(data_dir=directory, identity=user if number == 1 else f"{user}-{number}")
        except PosthouseError as error:
            if name or directory or error.code != "conflict":
                raise
    return SkytaleClient(identity=f"{user}-{TERMINALS}")


def _place(channel: str | None, invitation: str | None) -> tuple[str, str | None]:
    """Channel and token. An invitation names its channel behind an @."""
    if not invitation:
        return channel or "", None
    token, _, named = invitation.partition("@")
    return channel or named, token


def main() -> int:
    """Runs the program.

    Returns:
        The exit status.
    """
    parser = argparse.ArgumentParser(prog="posthouse-chat", description=__doc__.split("\n", 1)[0] if __doc__ else "")
    parser.add_argument("channel", nargs="?", help="org/namespace/service")
    parser.add_argument("--join", metavar="TOKEN", help="an invitation")
    parser.add_argument("--name", help="your name in the channel (default: POSTHOUSE_IDENTITY, else your user name)")
    parser.add_argument("--dir", default="", help="where your keys are stored")
    options = parser.parse_args()
    name, token = _place(options.channel, options.join)
    if not name:
        parser.error("name the channel (org/namespace/service)" + (" that the token is for" if token else ""))
    try:
        with _client(options.name, options.dir) as client:
            if token:
                channel = client.join_with_token(name, token)
                print(f"you are in, with {', '.join(map(_printable, channel.members()))}", flush=True)
            else:
                channel = client.create_channel(name)
                print(f"posthouse-chat --join {channel.invite(max_uses=100)}@{name}", flush=True)
            threading.Thread(target=_show, args=(channel,), daemon=True).start()
            for line in sys.stdin:
                if line.strip():
                    channel.send(line.rstrip("\n").encode())
    except PosthouseError as error:
        print(f"posthouse-chat: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
