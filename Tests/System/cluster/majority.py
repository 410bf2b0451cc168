#!/usr/bin/env python3
"""Three real nodes answer once two have a message. One stopped follower delays nothing, and two stop all answers and
deliveries. An owner is killed under ten publishers while a follower lags, and its disk is deleted: no acknowledged or
delivered message and no key is lost, and retries double nothing.  2 lost disks (ci), 100 (proof)."""

# /// rows
# [majority]
# shows = "answers by a majority: an owner's disk is lost under load, and no message"
# tier = "ci"
# cores = 1.5
# seconds = 240
# full = 3600
# http3 = true
# ///

import sys
import time

import grpc
from harness.cluster import NO_FAILOVER, Cluster, stopped
from harness.cluster_views import whole
from harness.node import Publisher, Report, arguments, poll, read_channel
from harness.traffic import Follower, Producer, faults, go_on

# A node ends the streams of a channel whose owner is out of reach for so long (Limits.linkTimeoutMilliseconds).
PATIENCE = 10


def followers_stop(r: Report, c: Cluster, until_the_fault: bool) -> None:
    channel, address = c.name_of("n1"), c["n1"].grpc
    reader = Follower(address, channel)
    reader.start()
    publisher = Publisher(address, None)
    for number, name in enumerate(("n2", "n3"), 1):
        with stopped(c[name].pid):
            publisher.publish(channel, b"one", producer=1, number=number, synced=True)
            r.check(f"a publish is answered while {name} stands still", poll(8, lambda n=number: n in publisher.acked))
    with stopped(c["n2"].pid, c["n3"].pid):
        time.sleep(0.2)
        publisher.publish(channel, b"both", producer=1, number=3)
        if until_the_fault:
            r.check("the stream ends, and says why", publisher.ended.wait(15) and "quorum" in str(publisher.error))
        time.sleep(0.5)
        r.check("with both stopped, nothing is answered or delivered", 3 not in publisher.acked and len(reader.got) < 3)
        r.check("and a read ends before that message", len(list(read_channel(address, None, channel))) == 2)
    r.check("it is delivered when they go on", poll(30, lambda: len(reader.got) == 3), reader.got)
    publisher.close()
    reader.close()


def lose_disk(r: Report, c: Cluster, turn: int) -> int:
    """Returns the number of acknowledged messages."""
    victim, other = ("n2", "n3") if turn % 4 < 2 else ("n3", "n2")
    lagging, entry = (other, "n1") if turn % 2 else ("n1", other)
    channels, address = [c.name_of(victim) for _ in range(3)], c[entry].grpc
    org = next(o for i in range(200) if c.json("n1", "ring", "owner", o := f"org{turn}-{i}")["owner"] == victim)
    readers = [Follower(address, channel) for channel in channels]
    for reader in readers:
        reader.start()
    producers = [Producer(address, channels[i % 3], i + 1) for i in range(10)]
    r.check(f"ten producers publish to channels of {victim}", go_on(producers))
    with stopped(c[lagging].pid):
        r.check(f"they go on while {lagging} stands still", go_on(producers))
        made = c.json(entry, "tenant", "create", org)
        killed = time.monotonic()
        c[victim].kill9()
    c[victim].wipe()
    c[victim].start()
    replaced = poll(20, lambda: c.json("n1", "node", "replace", victim, "--allow-loss", "--yes"), 0.2)
    r.check(f"they go on after the loss of {victim}'s disk", replaced and go_on(producers))
    outage = time.monotonic() - killed
    for p in producers:
        p.over.set()
    for p in producers:
        p.join(30)
    r.check("every slot gets its copies back", poll(90, lambda: whole(c), 0.2), c.json("n1", "ring", "show"))
    found = [fault for reader in readers for fault in faults(address, reader.channel, producers, list(reader.got))]
    r.check("nothing is lost, doubled or out of order", not found, found[:5])
    r.check("the tenant of its last moment is there", made and poll(20, lambda: c.json(entry, "tenant", "show", org)))
    answers = sum(len(p.acked) for p in producers)

    def went_on(reader: Follower) -> bool:
        if isinstance(reader.error, grpc.RpcError):
            return outage >= PATIENCE and reader.error.code() == grpc.StatusCode.UNAVAILABLE
        return len(reader.got) >= sum(len(p.acked) for p in producers if p.channel == reader.channel)

    r.check(
        f"readers went on, on their streams, or were told of an outage of over {PATIENCE} s",
        poll(20, lambda: all(map(went_on, readers))),
        f"{outage:.1f} s; ended: {[one.error for one in readers if one.error]}",
    )
    for reader in readers:
        reader.close()
    return answers


def main() -> int:
    a = arguments(__doc__ or "", rounds=0)
    rounds = a.rounds or (2 if a.counts == "ci" else 100)
    r = Report("majority")
    with Cluster(a, r, "auth=open", NO_FAILOVER, own_ca=True) as c:
        followers_stop(r, c, until_the_fault=a.counts == "proof")
        r.number(f"{rounds} disks lost, {sum(lose_disk(r, c, turn) for turn in range(rounds))} acknowledged")
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
