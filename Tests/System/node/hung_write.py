#!/usr/bin/env python3
"""A loop's thread commits small unsynced writes itself. When such a write hangs, the loop must go on without that
thread: the node serves reads, reports the disk, and acknowledges the write only once it has returned."""

# /// rows
# [hung-write]
# shows = "an unsynced write hangs: the node says so, and serves reads"
# seconds = 120
# ///

import pathlib
import sys
import tempfile

from harness import hung_disk
from harness.node import Node, Publisher, Report, arguments, poll, read_channel

CHANNEL = "acme/hung/write"


def stored(node: Node) -> list[int]:
    return [message.producer_sequence for message in read_channel(node.grpc, None, CHANNEL, timeout=30)]


def loop_threads(node: Node) -> int:
    """Counts the threads that run or have run loop 0; -1 if a thread exits meanwhile."""
    try:
        return sum(name.read_text() == "loop-0\n" for name in pathlib.Path(f"/proc/{node.pid}/task").glob("*/comm"))
    except OSError:
        return -1


def check(report: Report, node: Node, trigger: pathlib.Path) -> None:
    publisher = Publisher(node.grpc, None)
    publisher.publish(CHANNEL, b"before", producer=1, number=1)
    report.check("a publish is acknowledged", poll(30, lambda: 1 in publisher.acked))
    trigger.touch()
    try:
        publisher.publish(CHANNEL, b"hangs", producer=1, number=2)
        report.check("/readyz reports the disk", poll(40, lambda: "the disk hangs" in str(node.get("/readyz")[1])))
        # A periodic write of the node may have blocked the commit thread first; the loop then keeps its thread.
        report.number(f"{loop_threads(node)} threads of the loop")
        publisher.publish(CHANNEL, b"waits", producer=1, number=3)
        report.check("reads go on", stored(node) == [1])
        report.check("nothing more is acknowledged", list(publisher.acked) == [1], publisher.acked)
    finally:
        trigger.unlink()
    publisher.finish()
    report.check("the writes end in order", list(publisher.acked) == stored(node) == [1, 2, 3], publisher.acked)
    report.check("the loop has one thread", poll(30, lambda: loop_threads(node) == 1))
    report.check("the node is ready again", poll(30, lambda: node.get("/readyz")[0] == 200))
    report.check("the node stops cleanly", node.terminate() == 0)


def main() -> int:
    a = arguments(__doc__)
    report = Report("hung write")
    with tempfile.TemporaryDirectory(prefix="posthouse-hung-") as folder:
        trigger = pathlib.Path(folder, "hang")
        environment = hung_disk.environment(trigger.parent, trigger, writes=True)
        with Node(a.bin, auth="open", keep=a.keep, extra=["--set", "loops=1"], environment=environment) as node:
            check(report, node, trigger)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
