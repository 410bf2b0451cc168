"""Three members share a channel; one is taken out and reads nothing that is sent from then on.

POSTHOUSE_API_KEY=sk_live_... python skytale_members.py"""

from posthouse import MlsError, SkytaleClient

ROOM = "acme/examples/members"

with (
    SkytaleClient(identity="alice") as alice,
    SkytaleClient(identity="bob") as bob,
    SkytaleClient(identity="carol") as carol,
):
    room = alice.create_channel(ROOM)
    invitation = room.invite(max_uses=2)
    others = [agent.join_with_token(ROOM, invitation) for agent in (bob, carol)]
    print("members:", room.members())

    room.send(b"for all")
    print("both read:", [channel.receive(timeout=10) for channel in others])

    room.remove_member("carol")
    room.send(b"for bob")
    print("members:", room.members())
    print("bob reads:", others[0].receive(timeout=10))
    try:
        others[1].receive(timeout=10)
    except MlsError as error:
        print("carol:", error)
