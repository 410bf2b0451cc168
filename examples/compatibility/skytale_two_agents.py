"""Two agents talk over an encrypted channel.

POSTHOUSE_API_KEY=sk_live_... python skytale_two_agents.py"""

from posthouse import SkytaleChannelManager

alice = SkytaleChannelManager(identity="alice")
alice.create("acme/examples/two")
invitation = alice.invite("acme/examples/two")

bob = SkytaleChannelManager(identity="bob")
bob.join_with_token("acme/examples/two", invitation)
alice.send("acme/examples/two", "Hello Bob")
print("bob reads:", bob.receive("acme/examples/two"))
