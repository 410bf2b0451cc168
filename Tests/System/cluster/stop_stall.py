#!/usr/bin/env python3
"""How long a rolling restart keeps a publisher waiting. Three real nodes under twelve publishers with 100 publishes a
second in all are restarted in turn by kill -9, and then by SIGTERM. SIGTERM stalls no publisher for more than a fifth
of what kill -9 does (checked with --counts proof), and nothing is lost.
--rounds N of both: 1 (ci), 5 (proof).  --used N further channels have a message, so that more slots are in use.
--down N: seconds for which each node stays down (3)."""

# /// rows
# [stop-stall]
# shows = "a restart by SIGTERM stalls publishers a fifth as long as kill -9"
# args = "--counts proof"
# tier = "proof"
# alone = true
# seconds = 1800
# ///

import sys
import time

from harness.cluster import Cluster
from harness.failover_traffic import NAMES, go_on
from harness.node import Publisher, Report, arguments
from harness.stalls import await_rest, finish, start_producers

RATIO = 5


def main() -> int:
    a = arguments(__doc__ or "", rounds=0, used=0, down=3)
    r = Report("stop-stall")
    stalls: dict[str, list[float]] = {"kill -9": [], "SIGTERM": []}
    stops = []
    with Cluster(a, r, "auth=open") as nodes:
        await_rest(nodes)
        filler = Publisher(nodes.nodes[NAMES[0]].grpc, None)
        for number in range(a.used):
            filler.publish(f"acme/used/c{number}", b"x", producer=99, number=number + 1)
        filler.finish()
        producers = start_producers(nodes)
        for _ in range(a.rounds or (5 if a.counts == "proof" else 1)):
            for how, name in ((how, name) for how in stalls for name in NAMES):
                r.check("all producers publish", go_on([*producers]))
                began = time.monotonic()
                if how == "SIGTERM":
                    r.check(f"{name} exits with 0", nodes.nodes[name].terminate(30) == 0)
                    stops.append(time.monotonic() - began)
                else:
                    nodes.nodes[name].kill9()
                time.sleep(a.down)
                nodes.nodes[name].start()
                go_on([*producers])
                await_rest(nodes)
                stalls[how].append(max(p.longest_stall(began) for p in producers))
        finish(r, nodes, producers)
    for how, waits in stalls.items():
        r.number(f"{how}: longest stall of each restart, in ms: {' '.join(f'{wait * 1000:.0f}' for wait in waits)}")
    ratio = max(stalls["kill -9"]) / max(stalls["SIGTERM"])
    r.number(f"kill -9 stalls {ratio:.1f} times as long as SIGTERM; the slowest exit took {max(stops):.1f} s")
    if a.counts == "proof":
        r.check(f"SIGTERM stalls no publisher for more than 1/{RATIO} of kill -9", ratio >= RATIO)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
