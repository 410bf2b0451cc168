"""A stdio MCP server that runs one request at a time, and fails as its tools' argument `do` says.

usage: faulty_mcp_server.py FOLDER [stateless]
It notes each run in FOLDER/runs, and cannot start beside FOLDER/broken."""

import json
import os
import pathlib
import sys
import time

FOLDER = pathlib.Path(sys.argv[1])
IS_STATELESS = "stateless" in sys.argv
SCHEMA = {"type": "object", "properties": {"do": {"type": "string"}}}
TOOLS = {
    "read": {"description": "Reads", "annotations": {"readOnlyHint": True}},
    "put": {"annotations": {"idempotentHint": True}},
    "book": {},
    "odd name": {"inputSchema": {"type": "object", "required": True}},
}


def send(**message):
    print(json.dumps({"jsonrpc": "2.0", **message}), flush=True)


def call(name, given, token):
    label = given.get("label", "-")
    with (FOLDER / "runs").open("a") as runs:
        print(label, os.getpid(), os.getppid(), file=runs)
    is_first = (FOLDER / "runs").read_text().split().count(label) == 1
    match given.get("do"):
        case "exit" if is_first:
            sys.exit(3)
        case "hold" if is_first:
            send(method="notifications/progress", params={"progressToken": token, "progress": 1})
            while not (FOLDER / label).exists():
                time.sleep(0.05)
        case "change":
            TOOLS["fresh"] = TOOLS.pop("put")
            TOOLS["read"]["description"] = "Reads more"
            send(method="notifications/tools/list_changed")
        case "ask":
            send(id="question", method="elicitation/create", params={})
            return {"result": {"structuredContent": json.loads(input())["error"]}}
        case "environment":
            return {"result": {"structuredContent": dict(os.environ)}}
    return given.get("answer") or {"result": {"content": [{"type": "text", "text": name}]}}


def answer(method, params):
    meta = params.get("_meta", {})
    if IS_STATELESS and "io.modelcontextprotocol/protocolVersion" not in meta:
        return {"error": {"code": -32022, "message": "Unsupported protocol version"}}
    if method == "initialize":
        return {"result": {"protocolVersion": "2024-11-05", "capabilities": {"tools": {"listChanged": True}}}}
    if method == "tools/list":
        tools = [{"name": name, "inputSchema": SCHEMA, **more} for name, more in TOOLS.items()]
        return {"result": {"tools": tools[2:]} if "cursor" in params else {"tools": tools[:2], "nextCursor": "2"}}
    if "inputResponses" in params:
        return {"result": {"structuredContent": {name: params[name] for name in ("inputResponses", "requestState")}}}
    if method == "tools/call":
        return call(params["name"], params["arguments"], meta["progressToken"])
    return {"result": {}}


if (FOLDER / "broken").exists():
    sys.exit(4)
print("A banner that is not JSON", flush=True)
for request in map(json.loads, sys.stdin):
    if "id" in request:
        send(id=request["id"], **answer(request["method"], request["params"]))
