#!/usr/bin/env python3
"""A producer with many publishes in flight retries the refused ones in order. No retry is `producer_stale`, and the
channel has each message once and in order. A limit of stored bytes comes and goes to cause the refusals."""

# /// rows
# [publish-retry]
# shows = "the retry of a refused publish is not overtaken"
# seconds = 90
# ///

import sys

from harness.node import Node, Publisher, Report, arguments, poll, read_channel

CHANNEL = "acme/x/retried"


def main() -> int:
    a = arguments(__doc__)
    r = Report("retries of refused publishes")
    with Node(a.bin) as node:
        token = node.token(node.create_tenant("acme"))
        publisher = Publisher(node.grpc, token)

        def is_accepted(number: int, producer: int = 7, channel: str = CHANNEL) -> bool:
            refusals = len(publisher.refused)
            publisher.acked.pop(number, None)
            publisher.publish(channel, b"%d" % number + b" " * 2000, producer=producer, number=number)
            poll(10, lambda: number in publisher.acked or len(publisher.refused) > refusals, 0.005)
            return number in publisher.acked

        def has_space() -> bool:
            return is_accepted(0, 0, "acme/x/probe")

        is_accepted(1)
        node.posthouse("tenant", "quota", "acme", "--stored", "1000")
        r.check("a publish is refused", poll(30, lambda: not has_space()) and not is_accepted(2), publisher.refused)
        node.posthouse("tenant", "quota", "acme", "--stored", "0")
        poll(30, has_space)
        is_accepted(3)
        r.check("the retries are accepted", is_accepted(2) and is_accepted(3), publisher.refused)
        publisher.finish()
        found = [int(message.payload) for message in read_channel(node.grpc, token, CHANNEL)]
        r.check("the channel is in order", found == [1, 2, 3], found)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
