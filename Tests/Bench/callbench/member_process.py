"""A channel's sender or reader. usage: member_process.py MEMBERS_MODULE

The first line of input has the settings. Each further line `[method, argument, ...]` gets an answer in JSON."""

import importlib
import json
import sys

if __name__ == "__main__":
    settings = json.loads(sys.stdin.readline())
    member = getattr(importlib.import_module(sys.argv[1]), settings["class"])(settings)
    print("null", flush=True)
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        print(json.dumps(getattr(member, method)(*arguments)), flush=True)
