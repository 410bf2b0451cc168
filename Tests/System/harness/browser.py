"""A tab of Chromium on a node's console."""

import contextlib
import http.client
import shutil
import time
from collections.abc import Callable, Iterator
from typing import Any

import jsonschema
import yaml
from harness.node import ROOT
from playwright.sync_api import Browser, sync_playwright

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome") or "/usr/bin/chromium"

# Records policy violations, tasks of 50 ms or more, and the first frame after the last card of the first view.
PROBES = """
window.probes = {violations: [], longTasks: [], firstView: 0};
addEventListener("securitypolicyviolation", (event) => probes.violations.push(event.violatedDirective));
new PerformanceObserver((list) => probes.longTasks.push(...list.getEntries().map((task) => task.duration)))
  .observe({type: "longtask"});
new MutationObserver((_, observer) => {
  if (!document.getElementById("events")) return;
  observer.disconnect();
  requestAnimationFrame(() => setTimeout(() => (probes.firstView = performance.now())));
}).observe(document, {childList: true, subtree: true});
"""


def ask(address: str, path: str, token: str = "", method: str = "GET") -> tuple[int, Any, bytes]:
    """Returns the status, headers and body of one request."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=30)) as connection:
        connection.request(method, path, headers={"authorization": f"Bearer {token}"} if token else {})
        answer = connection.getresponse()
        return answer.status, answer.headers, answer.read()


def schema(name: str) -> jsonschema.Draft202012Validator:
    """Returns a schema of the console's OpenAPI description."""
    description = yaml.safe_load((ROOT / "Proto/openapi/console.yaml").read_text())
    return jsonschema.Draft202012Validator({**description, "$ref": f"#/components/schemas/{name}"})


@contextlib.contextmanager
def chromium(*flags: str) -> Iterator[Browser]:
    """Starts a browser that reaches no host but 127.0.0.1."""
    with sync_playwright() as playwright:
        options = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server", "--disable-gpu"]
        options += flags
        with contextlib.closing(playwright.chromium.launch(executable_path=CHROMIUM, args=options)) as browser:
            yield browser


class Tab:
    """Opens the console at `address` and records its requests and script errors."""

    def __init__(self, browser: Browser, address: str) -> None:
        self.url = f"http://{address}/console"
        self.page = browser.new_page(viewport={"width": 1200, "height": 610})
        self.requests: list[str] = []
        self.errors: list[str] = []
        self.page.on("request", lambda request: self.requests.append(request.url))
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.add_init_script(PROBES)
        self.page.goto(self.url)

    def sign_in(self, token: str) -> None:
        """Uses the keyboard only: the field must have the focus."""
        self.page.keyboard.insert_text(token)
        self.page.keyboard.press("Enter")

    def open(self, view: str) -> None:
        self.page.locator("nav").get_by_role("link", name=view).press("Enter")

    def text(self, selector: str) -> str:
        """Returns an element's visible text with single spaces, or "" if the element is absent."""
        return " ".join(self.page.evaluate("(s) => document.querySelector(s)?.innerText ?? ''", selector).split())

    def until(self, condition: Callable[[], object], seconds: float = 60) -> bool:
        deadline = time.monotonic() + seconds
        while not condition():
            if time.monotonic() > deadline:
                print(f"     the page says: {self.text('body')[:3000]} {self.errors}", flush=True)
                return False
            self.page.wait_for_timeout(100)
        return True

    def shows(self, selector: str, *texts: str) -> bool:
        """Waits until the element shows all of the texts."""
        return self.until(lambda: all(text in self.text(selector) for text in texts))

    def faults(self) -> list[str]:
        """Returns script errors, policy violations and requests for anything but the console."""
        foreign = [url for url in self.requests if not url.startswith(self.url)]
        return self.errors + self.page.evaluate("probes.violations") + foreign
