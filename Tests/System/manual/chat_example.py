#!/usr/bin/env python3
"""examples/chat in Chromium: a reload, redeployments, a file, markup as text, approvals, the inbox, and Stop.

--screenshot FILE  writes a picture of the page with an open question"""

# /// rows
# [chat-example]
# shows = "examples/chat in Chromium: reload, redeployments, approvals, the inbox, Stop"
# cores = 1
# seconds = 420
# ///

import contextlib
import os
import pathlib
import re
import socket
import subprocess
import sys

from harness.browser import CHROMIUM, chromium
from harness.node import ROOT, Report, _die_with_parent, poll
from harness.package import SOON, use_package
from playwright.sync_api import expect

HOSTILE = "<img src=x onerror=alert(1)> </p> data: id: 7"
PICTURE = b"\x89PNG\r\n\x1a\n" + bytes(8 << 20)


class Program:
    def __init__(self, credential, *words, descriptors=(), output=None):
        self.words = words
        self.variables = os.environ | {"POSTHOUSE_CREDENTIAL": credential}
        self.descriptors = descriptors
        self.output = output
        self.start()

    def start(self):
        self.process = subprocess.Popen(
            self.words,
            cwd=ROOT / "examples/chat",
            env=self.variables,
            pass_fds=self.descriptors,
            stdout=self.output,
            preexec_fn=_die_with_parent,
        )

    def close(self):
        self.process.kill()
        self.process.wait()

    def redeploy(self):
        self.process.terminate()
        self.process.wait(60)
        self.start()


def send(page, text):
    """Returns the new turn."""
    count = page.locator("article").count()
    page.get_by_label("Message").fill(text)
    page.keyboard.press("Enter")
    return page.locator("article").nth(count)


def reply(turn, awaited):
    expect(turn.locator(".reply")).to_contain_text(awaited)
    return turn.locator(".reply").text_content()


def final_reply(turn, awaited):
    reply(turn, awaited)
    expect(turn.locator(".stop")).to_be_hidden()
    return reply(turn, awaited).strip()


def story(text):
    """The whole story that begins with this text."""
    coach = re.search(r"coach (\d+)", text)[1]
    return " ".join(f"On day {day}, coach {coach} reached the next posthouse." for day in range(1, 16))


def streams(report, page, worker, web):
    turn = send(page, "Tell me a story")
    beginning = reply(turn, "day 2,")
    report.check("the reply streams", "day 15" not in beginning)
    with page.expect_request(re.compile(r"/events\?after=.")):
        page.reload()
    reply(turn, "day 4,")
    with page.expect_request(re.compile("/events")) as resumed:
        web.redeploy()
    report.check(
        "a reload and a new web server lose and repeat no word", final_reply(turn, "day 15") == story(beginning)
    )
    report.check("the browser resumes by the event id", resumed.value.header_value("last-event-id"))

    turn = send(page, "Another story")
    beginning = reply(turn, "day 2,")
    worker.redeploy()
    whole = final_reply(turn, "day 15")
    report.check("a new worker's story replaces the first", whole == story(whole) != story(beginning), whole[:100])

    turn = send(page, "A third story")
    reply(turn, "day 2,")
    turn.get_by_role("button", name="Stop").click()
    expect(turn).to_contain_text("Stopped.")
    stopped = reply(turn, "day 2,")
    page.reload()
    report.check("a stopped reply stays", reply(turn, "day 2,") == stopped and "day 15" not in stopped)


def texts_and_files(report, page):
    report.check("markup comes back as text", final_reply(send(page, HOSTILE), "7") == f"You wrote: {HOSTILE}")
    page.get_by_label("File").set_input_files({"name": "<b>é.png", "mimeType": "image/png", "buffer": PICTURE})
    said = final_reply(send(page, ""), "bytes")
    report.check("a picture of 8 MiB arrives", said == f"<b>é.png is a picture of {len(PICTURE)} bytes.", said)
    report.check("no text has become an element", page.locator("main img, main b").count() == 0)


def order_of(turn):
    return re.search(r"\d+", reply(turn, "order"))[0]


def actions(ledger, order):
    """What the worker has done with the order's amount."""
    return set(re.findall(rf"(\w+) \d+ euros for order {order} ", ledger.read_text()))


def approvals(report, page, worker, web, ledger, screenshot):
    turn = send(page, "I want a refund")
    expect(turn.locator(".question")).to_be_visible()
    order = order_of(turn)
    for program in (worker, web):
        program.close()
        program.start()
    page.reload()
    expect(turn.locator(".question")).to_contain_text(f"order {order}?")
    if screenshot:
        page.screenshot(path=screenshot)

    stored = page.evaluate("JSON.parse(sessionStorage.turns).at(-1)")
    url = f"{page.url}turns/{stored['id']}/answers/{stored['question']['id']}"
    other = page.context.browser.new_context().request
    other.get(page.url)
    report.check("another visitor cannot answer", other.put(url, data={"approved": False}).status == 404)
    turn.get_by_role("button", name="Approve").click()
    said = final_reply(turn, "refunded")
    report.check(
        "the approval outlives both programs",
        said == f"I have found your order {order}. I have refunded order {order}.",
        said,
    )
    report.check("the refund is paid", actions(ledger, order) == {"reserved", "paid"}, actions(ledger, order))
    report.check("a second answer is refused", page.request.put(url, data={"approved": False}).status == 409)

    turn = send(page, "Another refund")
    turn.get_by_role("button", name="Deny").click()
    final_reply(turn, "no refund")
    report.check("a denial pays nothing", actions(ledger, order_of(turn)) == {"reserved", "released"})


def inbox_entry(page, turn):
    entry = page.locator("aside li", has_text=f"order {order_of(turn)} ")
    expect(entry).to_be_visible()
    return entry


def staff(report, page, ledger):
    approved = send(page, "Refund 250 euros")
    declined = send(page, "Refund 900 euros")
    entries = [inbox_entry(page, turn) for turn in (approved, declined)]
    report.check("the staff's question does not reach the user", approved.locator(".question").is_hidden())
    page.get_by_label("Staff inbox").fill("Grace")
    entries[0].get_by_role("button", name="Approve").click()
    expect(approved.locator(".question")).to_contain_text("Refund 250 euros")
    approved.get_by_role("button", name="Approve").click()
    said = final_reply(approved, "refunded")
    report.check("the reply names who has approved, once", said.count("Grace has approved") == 1, said)
    report.check("the large refund is paid", actions(ledger, order_of(approved)) == {"reserved", "paid"})
    entries[1].get_by_role("button", name="Deny").click()
    final_reply(declined, "Grace has declined")
    report.check("the staff's denial pays nothing", actions(ledger, order_of(declined)) == {"reserved", "released"})
    expect(page.locator("aside li")).to_have_count(0)


def stops(report, page, worker, ledger, desk):
    """Stops one turn that waits for its user and one that waits for the staff, while no worker is up."""
    turns = [send(page, "Refund 30 euros"), send(page, "Refund 300 euros")]
    expect(turns[0].locator(".question")).to_be_visible()
    inbox_entry(page, turns[1])
    worker.close()
    for turn in turns:
        turn.get_by_role("button", name="Stop").click()
        expect(turn).to_contain_text("Stopped.")

    def open_children():
        return [len(desk.jobs(skill, state="asking")) for skill in ("refund", "inbox")]

    report.check("the children wait for a worker of their parents", open_children() == [1, 1], open_children())
    worker.start()
    orders = [order_of(turn) for turn in turns]
    is_released = poll(3 * SOON, lambda: all(actions(ledger, order) == {"reserved", "released"} for order in orders))
    report.check("the next worker releases both reservations", is_released)
    report.check("both children are cancelled", open_children() == [0, 0], open_children())
    expect(page.locator("aside li")).to_have_count(0)


def main() -> int:
    a = use_package(__doc__, screenshot="")
    from posthouse import BlockingAgent
    from posthouse.testing import Relay

    report = Report("chat-example")
    if not os.path.exists(CHROMIUM):
        return report.absent("chromium")
    # This environment has FastAPI.
    made = subprocess.run([ROOT / "ops/dev/mcp_venv", "mcp-2"], stdout=subprocess.PIPE, text=True)
    if made.returncode:
        return report.absent("fastapi")
    python = made.stdout.strip()
    expect.set_options(timeout=90_000)
    with Relay() as relay, socket.create_server(("127.0.0.1", 0)) as listener, chromium() as browser:
        os.environ["XDG_STATE_HOME"] = str(relay.directory)
        uvicorn = f"-m uvicorn web:app --fd {listener.fileno()} --timeout-graceful-shutdown 1 --log-level warning"
        ledger = pathlib.Path(relay.directory, "ledger.txt")
        output = ledger.open("ab")
        serving = relay.credential("desk", serves=["chat", "refund", "inbox"])
        calling = relay.credential("desk")
        worker = Program(serving, python, "worker.py", output=output)
        web = Program(calling, python, *uvicorn.split(), descriptors=[listener.fileno()])
        with output, contextlib.closing(worker), contextlib.closing(web), BlockingAgent(credential=calling) as desk:
            page = browser.new_page(viewport={"width": 760, "height": 720})
            page.set_default_timeout(90_000)
            errors = []
            page.on("pageerror", lambda error: errors.append(str(error)))
            page.goto(f"http://127.0.0.1:{listener.getsockname()[1]}/")
            streams(report, page, worker, web)
            texts_and_files(report, page)
            approvals(report, page, worker, web, ledger, a.screenshot)
            staff(report, page, ledger)
            stops(report, page, worker, ledger, desk)
            report.check("the page has no script error", not errors, errors)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
