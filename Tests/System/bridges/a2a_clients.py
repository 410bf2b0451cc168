#!/usr/bin/env python3
"""Google's ADK and Microsoft's Agent Framework call skills through the gateway, and an ADK agent is a skill."""

# /// rows
# [a2a-clients]
# shows = "ADK and Agent Framework get a skill's whole answer"
# args = "--only ordinary_skills,foreign_events"
# pages = true
# seconds = 300
# [a2a-adk-peers]
# shows = "an ADK agent calls a peer's graph, approves, and is a skill itself"
# args = "--only across_clusters"
# pages = true
# seconds = 600
# ///

import asyncio
import http.server
import json
import os
import pathlib
import sys
import threading
import unittest.mock

from harness.assistant import KIT, START, Program, python_with
from harness.credentials import Root
from harness.gateway import Gateway, gateway_python, token_of
from harness.http_worker import held_port, http_worker
from harness.node import poll
from harness.package import run_cases, use_package
from harness.scripted_model import ScriptedModel
from harness.tls_peers import Peers

ARGUMENTS = use_package(__doc__)

from posthouse import Ask, BlockingAgent, HandlerError  # noqa: E402

# The gateway's `--wait`, in seconds.
WAIT = 2
# Python's `splitlines` ends a line at each of these.
LINE_ENDS = "a\x85b\u2028c\u2029d\x0be\x0cf\x1cg\rh\ni"


class Consumer(Program):
    def __init__(self, stack, role, *words):
        python = python_with(role.removesuffix("-server"))
        super().__init__(stack, [python, "-P", KIT / "a2a_consumers.py", role, token_of("alice"), *words], {})

    def turn(self, **fields):
        print(json.dumps(fields), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, self.log()[-1000:]
        return json.loads(line)


async def desk(call):
    if call.input == "slow":
        await asyncio.sleep(2 * WAIT)
    if call.input == "fail":
        raise HandlerError("out of stock")
    return call.input.upper()


async def speak(call):
    for word in ("Once", " upon", " a time"):
        yield word


async def draft(call):
    if call.answer is None:
        yield "Dear Bob"
        raise Ask("Send it?", bool)
    yield " (sent)" if call.answer else " (dropped)"


def wait_for_card(gateway, skill):
    web = gateway.client()
    assert poll(START, lambda: web.get(f"/a2a/{skill}/.well-known/agent-card.json").is_success, 0.1), gateway.log()
    return f"{gateway.url}/a2a/{skill}"


def ordinary_skills(case):
    gateway = case.enter_context(Gateway(case.relay.credential("gateway"), "--skill", "*", "--wait", str(WAIT)))
    worker = case.enter_context(BlockingAgent(credential=case.relay.credential("worker", "*")))
    for handler in (desk, speak, draft):
        worker.skill(handler.__name__)(handler)
    worker.start()
    urls = {name: wait_for_card(gateway, f"acme/{name}") for name in ("desk", "speak", "draft")}
    adk = Consumer(case, "adk")
    framework = Consumer(case, "agent-framework")

    def check(title, client, **options):
        def begin(skill, text):
            return client.turn(begin={"url": urls[skill], **options}, text=text)

        case.same(f"{title}: an answer", begin("desk", "hello"), {"text": "HELLO"})
        case.same(f"{title}: the next turn", client.turn(text=LINE_ENDS), {"text": LINE_ENDS.upper()})
        case.same(f"{title}: an answer after --wait", begin("desk", "slow"), {"text": "SLOW"})
        case.same(f"{title}: an answer in parts", begin("speak", "go"), {"text": "Once upon a time"})
        for answer, text in ((True, "Dear Bob (sent)"), (False, "Dear Bob (dropped)")):
            case.same(f"{title}: a question", begin("draft", "go").get("question"), "Send it?")
            case.same(f"{title}: the answer {answer}", client.turn(answer=answer), {"text": text})

    check("ADK", adk)
    check("Agent Framework", framework)
    check("Agent Framework's stream", framework, streams=True)
    whole = adk.turn(begin={"url": urls["speak"], "streams": False}, text="go")
    case.same("ADK without streams: an answer in parts", whole, {"text": "Once upon a time"})
    asked = adk.turn(begin={"url": urls["draft"]}, text="go")
    case.same("ADK stores the parts before a question", asked["text"], "Dear Bob")
    case.same("and its user can type the answer", adk.turn(text="true"), {"text": "Dear Bob (sent)"})
    failed = adk.turn(begin={"url": urls["desk"]}, text="fail")
    case.check("ADK reports a handler's error", "out of stock" in failed.get("error", ""), failed)
    case.check("the gateway's log has no traceback", "Traceback" not in gateway.log(), gateway.log()[-1500:])


class NoisyAgent(http.server.BaseHTTPRequestHandler):
    """Its stream has events that are not A2A's, and names one of A2A's own after its content."""

    def log_message(self, *_):
        pass

    def respond(self, media_type, text):
        self.send_response(200)
        self.send_header("Content-Type", media_type)
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self):
        interface = {"url": "http://agent.test/", "protocolBinding": "JSONRPC", "protocolVersion": "1.0"}
        card = {"name": "Noisy", "capabilities": {"streaming": True}, "supportedInterfaces": [interface]}
        self.respond("application/json", json.dumps(card))

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        ids = {"taskId": "task", "contextId": request["params"]["message"]["contextId"]}
        chunk = {**ids, "artifact": {"artifactId": "a", "parts": [{"text": LINE_ENDS}]}, "lastChunk": True}
        results = {
            "message": {
                "task": {"id": "task", "contextId": ids["contextId"], "status": {"state": "TASK_STATE_WORKING"}}
            },
            "artifact-update": {"artifactUpdate": chunk},
            "": {"statusUpdate": {**ids, "status": {"state": "TASK_STATE_COMPLETED"}}},
        }
        text = ""
        for name, result in results.items():
            data = json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": result}, ensure_ascii=False)
            text += (
                f'event: ping\ndata: alive\n\nevent: usage\ndata: {{"tokens": 3}}\n\nevent: {name}\ndata: {data}\n\n'
            )
        self.respond("text/event-stream", text)


def foreign_events(case):
    server = case.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), NoisyAgent))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    case.callback(server.shutdown)
    http_worker(case, "--a2a", f"http://127.0.0.1:{server.server_port}").serving()
    gateway = case.enter_context(Gateway(case.relay.credential("gateway"), "--skill", case.name))
    reply = Consumer(case, "adk").turn(begin={"url": wait_for_card(gateway, f"acme/{case.name}")}, text="hello")
    case.same("the HTTP worker passes on only A2A's events", reply, {"text": LINE_ENDS})


def across_clusters(case):
    p = case.enter_context(Peers())
    p.open(ARGUMENTS, case.report, is_cluster=False)
    p.worker.kill()
    case.enter_context(unittest.mock.patch.dict(os.environ, XDG_CONFIG_HOME=p.folder()))
    acme = Root(p.a.bin, p.home, p.host.admin, p.host.url, "acme")
    globex = Root(p.a.bin, p.home, p.away.admin, p.away.url, "globex")
    booker = acme.create("desk", "--ca", p.host.authority, "--serve=book")
    front, traveller = (globex.create(name, "--ca", p.away.authority) for name in ("gateway", "traveller"))
    concierge = globex.create("concierge", "--ca", p.away.authority, "--serve=concierge")
    admission = ["globex@away/gateway", "--skill", "book", "--fingerprint", globex.fingerprint]
    p.host.posthouse("policy", "admit", *admission, "--root", str(acme.file))
    p.away.posthouse("policy", "trust", "acme@host", acme.fingerprint, "--root", str(globex.file))

    model = ScriptedModel()
    journal = pathlib.Path(p.folder(), "journal")
    command = [python_with("frameworks"), "-m", "harness.climbing_programs", "desk", model.url, journal, "Books rooms."]
    path = os.pathsep.join([os.environ["PYTHONPATH"], str(KIT.parent)])
    Program(case, command, {"CREDENTIAL": booker}, PYTHONPATH=path, LANGSMITH_TRACING="false").serving()
    gateway = case.enter_context(Gateway(front, "--skill", "acme/book@host"))
    url = wait_for_card(gateway, "acme/book@host")

    def new_prompt():
        journal.write_text("")
        return model.script(calls=[("charge", {"card": "visa"})]).prompt

    adk = Consumer(case, "adk")
    for answer, effects in (("true", ["charge"]), ("false", [])):
        asked = adk.turn(begin={"url": url, "delegates": True}, text=new_prompt())
        case.check("the ADK agent is asked for the graph's approval", "charge" in asked.get("question", ""), asked)
        case.same("before the tool runs", journal.read_text(), "")
        reply = adk.turn(text=answer)
        case.check(f"it answers {answer}", ("charged visa" if effects else "rejected") in reply["text"], reply)
        case.same("the tool's effects", journal.read_text().split(), effects)

    port = held_port(case)
    Consumer(case, "adk-server", url, str(port)).serving()
    command = [gateway_python(), "-m", "posthouse.integrations.http_worker", "concierge"]
    Program(case, [*command, "--a2a", f"http://127.0.0.1:{port}"], {"CREDENTIAL": concierge}).serving()
    caller = case.enter_context(BlockingAgent(credential=traveller))
    result = caller.call("concierge", model.script(answer="We have a room.").prompt, timeout=START)
    case.same("the ADK agent is called as a skill", result, "We have a room.")
    questions = []

    def approve(question):
        questions.append(question.text)
        return "true"

    result = caller.call("concierge", new_prompt(), timeout=START, on_question=approve)
    case.check(
        "the graph's approval climbs to that caller", len(questions) == 1 and "charge" in questions[0], questions
    )
    case.same("whose answer lets the tool run", (result, journal.read_text().split()), ("charged visa", ["charge"]))


if __name__ == "__main__":
    sys.exit(run_cases("a2a-clients", ARGUMENTS, [ordinary_skills, foreign_events, across_clusters]))
