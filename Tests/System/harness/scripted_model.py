"""A model on loopback that speaks OpenAI's chat completions and follows scripts, for the frameworks' real clients."""

import contextlib
import dataclasses
import http.server
import json
import re
import threading
import uuid
from collections.abc import Callable, Sequence
from typing import Any

# The tools by which frameworks ask for the structured result of the tests.
OUTPUT_TOOLS = ("final_result", "Forecast")


@dataclasses.dataclass
class Script:
    """Answers the conversations that contain `prompt`: one turn for each of `calls`, and then `answer`."""

    prompt: str
    # A word of the tool's name, and the arguments. A list has parallel calls.
    calls: Sequence[tuple[str, object] | list[tuple[str, object]]] = ()
    # None repeats the last tool's result.
    answer: str | None = None
    finish_reason: str = "stop"
    # The ids of the tool calls begin with this. An inner agent's must differ from the outer one's.
    id_prefix: str = "call"
    # Runs before an answer, or after the first word of a streamed one.
    pause: Callable[[], object] = lambda: None
    requests: list[dict[str, Any]] = dataclasses.field(default_factory=list)

    @property
    def results(self) -> list[str]:
        return [one["content"] for one in self.requests[-1]["messages"] if one["role"] == "tool"]

    @property
    def tools(self) -> dict[str, Any]:
        return {one["function"]["name"]: one["function"] for one in self.requests[-1].get("tools", [])}

    def tool(self, word: str) -> dict[str, Any]:
        return next(one for name, one in self.tools.items() if word in name)

    def reply(self, request: dict[str, Any]) -> dict[str, Any]:
        self.requests.append(request)
        turn = sum(bool(one.get("tool_calls")) for one in request["messages"])
        if turn < len(self.calls):
            calls = self.calls[turn] if isinstance(self.calls[turn], list) else [self.calls[turn]]
            functions = [{"name": self.tool(word)["name"], "arguments": json.dumps(given)} for word, given in calls]
        elif name := next((one for one in OUTPUT_TOOLS if one in self.tools), None):
            functions = [{"name": name, "arguments": self.answer}]
        else:
            return {"content": self.answer or self.results[-1]}
        return {
            "tool_calls": [
                {"index": index, "id": f"{self.id_prefix}_{turn}_{index}", "type": "function", "function": one}
                for index, one in enumerate(functions)
            ]
        }


class ScriptedModel(http.server.ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Completion)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.scripts: list[Script] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def script(self, prompt: str = "", **fields: Any) -> Script:
        self.scripts.append(Script(prompt or uuid.uuid4().hex, **fields))
        return self.scripts[-1]


class _Completion(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        asked = json.dumps([one for one in request["messages"] if one["role"] == "user"])
        # A conversation with two prompts has leaked from another run.
        scripts = [one for one in self.server.scripts if one.prompt in asked]
        with contextlib.suppress(ConnectionError):
            self.send_response(200 if len(scripts) == 1 else 400)
            self.send_header("Content-Type", "text/event-stream" if request.get("stream") else "application/json")
            self.end_headers()
            if len(scripts) == 1:
                self._answer(scripts[0], request)
            else:
                self.wfile.write(json.dumps({"error": {"message": f"{len(scripts)} scripts match"}}).encode())

    def _answer(self, script: Script, request: dict[str, Any]) -> None:
        message = script.reply(request)
        reason = script.finish_reason if "content" in message else "tool_calls"
        head = {"id": uuid.uuid4().hex, "created": 1, "model": "scripted"}
        if reason == "length" and (limit := request.get("max_tokens")):
            head["usage"] = {"prompt_tokens": 0, "completion_tokens": limit, "total_tokens": limit}
        if not request.get("stream"):
            script.pause()
            choice = {"index": 0, "message": {"role": "assistant", **message}, "finish_reason": reason}
            self.wfile.write(json.dumps({**head, "object": "chat.completion", "choices": [choice]}).encode())
            return
        deltas = [{"content": word} for word in re.findall(r"\s*\S+", message.get("content", ""))] or [message]
        deltas[0]["role"] = "assistant"
        for delta in [*deltas, {}]:
            choice = {"index": 0, "delta": delta, "finish_reason": None if delta else reason}
            chunk = {**head, "object": "chat.completion.chunk", "choices": [choice]}
            self.wfile.write(f"data: {json.dumps(chunk)}\n\n".encode())
            if "role" in delta:
                script.pause()
        self.wfile.write(b"data: [DONE]\n\n")
