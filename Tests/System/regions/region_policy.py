#!/usr/bin/env python3
"""An agent is revoked while one of three regions is cut off. The command names that region, and the revocation acts
there after the repair. Needs root."""

# /// rows
# [region-policy]
# shows = "a revocation while a region is cut off"
# needs = ["root"]
# alone = true
# seconds = 600
# ///

import asyncio
import functools
import os
import sys
import time

from harness import region_lab
from harness.node import Report, arguments
from posthouse import PosthouseError


async def start(site, credential):
    for name in ("shop", "ada", "billing"):
        site.kept[name] = await site.agent(name, credential).__aenter__()
    site.kept["shop"].skill("quote", description="Answers.")(lambda call: "ok")
    await site.kept["shop"].start()


async def seconds_until(site, name, wanted):
    """Calls until the outcome is the wanted one. Returns the seconds, or after a minute the last outcome."""
    began = time.monotonic()
    while time.monotonic() < began + 60:
        try:
            outcome = await site.kept[name].call("quote", "", timeout=5)
        except PosthouseError as error:
            outcome = error.code
        if outcome == wanted:
            return round(time.monotonic() - began, 1)
    return outcome


async def check_all(r, lab):
    async def expect(regions, name, wanted, seconds):
        times = await asyncio.gather(*(lab.site[region].run(seconds_until, name, wanted) for region in regions))
        holds = all(isinstance(one, float) and one < seconds for one in times)
        r.check(f"{name} gets {wanted} in {', '.join(regions)}", holds, times)

    os.environ["XDG_CONFIG_HOME"] = str(lab.home)
    await lab.everywhere(start, await lab.tenant("acme"))
    owners = [(await lab.nodes[0].ask("ring", "owner", name))["owner"] for name in ("acme", "acme//quote")]
    far = next(node.region for node in lab.nodes if node.name not in owners)
    near = [region for region in lab.regions if region != far]
    policy = functools.partial(lab.node[owners[0]].ask, "policy")
    root = ("--root", str(next(lab.home.glob("root-*/root"))))
    await policy("admit", "billing", "--skill", "quote", "--only", "--yes", *root)
    await expect(lab.regions, "ada", "forbidden", 5)
    await policy("admit", "ada", "--skill", "quote", *root)
    for name in ("ada", "billing"):
        await expect(lab.regions, name, "ok", 60)

    lab.wan.cut(far)
    done = await policy("revoke", "ada", *root)
    r.check("the command names the region", done.get("unconfirmed") == [f"{far}1 ({far})"], done)
    await expect(near, "ada", "key_revoked", 5)
    await expect(near, "billing", "ok", 60)
    lab.wan.heal(far)
    await expect([far], "ada", "key_revoked", 60)
    await expect(lab.regions, "billing", "ok", 60)
    r.check("all regions confirm", (await policy("push", *root)).get("unconfirmed") == [])


def main():
    a = arguments(__doc__)
    r = Report("region-policy")
    if reason := region_lab.obstacle():
        return r.skip(f"NOT RUN: {reason}")
    region_lab.run(functools.partial(check_all, r), a.bin, (1, 1, 1), delays_from_start=True, is_secure=True)
    return r.finish()


if __name__ == "__main__":
    sys.exit(main())
