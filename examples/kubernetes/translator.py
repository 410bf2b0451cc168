"""A worker with health probes for Kubernetes. translator.yaml deploys it.

The SDK reports a worker's health, but opens no port. This program serves the probes from a thread, so that they get an
answer even while the event loop is blocked. In Node.js, use `agent.health` in the same way.
"""

import asyncio
import http.server
import threading

import posthouse

agent = posthouse.Agent("translator")


@agent.skill("translate")
async def translate(call: posthouse.Call[str]) -> str:
    return call.input.upper()


class Probes(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        health = agent.health
        is_live = all(skill.state not in ("stalled", "stopped") for skill in health.skills.values())
        passes = is_live if self.path == "/livez" else health.is_healthy
        self.send_response_only(200 if passes else 503)
        self.end_headers()
        self.wfile.write(health.reason.encode())


async def main() -> None:
    async with agent:
        await agent.serve(grace=30)


probes = http.server.ThreadingHTTPServer(("", 8081), Probes)
threading.Thread(target=probes.serve_forever, daemon=True).start()
asyncio.run(main())
