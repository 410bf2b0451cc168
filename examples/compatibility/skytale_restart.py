"""An agent ends and starts again: it is in its channel at once, and gets what came meanwhile.

POSTHOUSE_API_KEY=sk_live_... python skytale_restart.py"""

from posthouse import SkytaleChannelManager

ROOM = "acme/examples/restart"

alice = SkytaleChannelManager(identity="alice")
alice.create(ROOM)
bob = SkytaleChannelManager(identity="bob")
bob.join_with_token(ROOM, alice.invite(ROOM))
alice.send(ROOM, "Are you there?")
print("bob reads:", bob.receive(ROOM))
bob.send(ROOM, "Yes")
print("alice reads:", alice.receive(ROOM))

# After a crash in place of this, bob would read "Are you there?" again.
bob.close()
alice.send(ROOM, "While you were away")

# The same name has the same directory, and so the same keys and channels.
bob = SkytaleChannelManager(identity="bob")
bob.open(ROOM)
print("bob is back and reads:", bob.receive(ROOM))
