#!/usr/bin/env python3
"""An agent of the published agentanycast SDK behind agentanycastd's HTTP bridge, for conformance suites of A2A: what
it does with a message stands in the message's id, else in its text.
  python Tests/System/harness/a2a_agent.py 127.0.0.1:9999     # then, say: run_tck.py --sut-host http://127.0.0.1:9999

  ...artifact-text, -file, -file-url, -data    completed, with such an artifact
  ...message-response                          a message and no task
  ...input-required, ...reject                 asks back, and is completed by the answer; rejects the task
  ...stream                                    working, an artifact, completed
  ...chunked                                   the same, with the artifact in three pieces
  ...resubscribe, ...working                   works for 4 s
  anything else                                completed, with the text as artifact"""

import argparse
import asyncio
import contextlib
import os
import pathlib
import shutil
import signal
import sys
import tempfile
from collections.abc import AsyncIterator

import grpc
from agentanycast import AgentCard, Node, Skill
from agentanycast._generated.agentanycast.v1 import a2a_models_pb2 as models
from agentanycast._generated.agentanycast.v1 import node_service_pb2 as calls
from agentanycast._generated.agentanycast.v1 import streaming_pb2 as pieces
from google.protobuf import json_format, struct_pb2

ROOT = pathlib.Path(__file__).resolve().parents[3]
CARD = AgentCard(name="conformance", description="answers as the message asks", skills=[Skill("echo", "echoes")])


def text(words: str) -> models.Part:
    return models.Part(text_part=models.TextPart(text=words))


def says(words: str) -> models.Message:
    return models.Message(role=models.MESSAGE_ROLE_AGENT, parts=[text(words)])


def artifact(kind: str) -> models.Part | None:
    """The part that an id asks for."""
    if "artifact-file-url" in kind:
        url = models.UrlPart(url="https://example.com/output.txt", filename="output.txt")
        return models.Part(url_part=url, media_type="text/plain")
    if "artifact-file" in kind:
        raw = models.RawPart(data=b"file content", filename="output.txt")
        return models.Part(raw_part=raw, media_type="text/plain")
    if "artifact-data" in kind:
        data = json_format.ParseDict({"key": "value", "count": 42}, struct_pb2.Struct())
        return models.Part(data_part=models.DataPart(data=data), media_type="application/json")
    return text("Generated text content") if "artifact-text" in kind else None


class Agent:
    """Works on each task by the id of its last message."""

    def __init__(self, node: Node) -> None:
        self.stub = node._grpc._stub

    async def serve(self) -> None:
        running = set()
        async for event in self.stub.SubscribeIncomingTasks(calls.SubscribeIncomingTasksRequest()):
            work = asyncio.create_task(self.work(event.task))
            running.add(work)
            work.add_done_callback(running.discard)

    async def report(self, task: str, status: int, note: str = "") -> None:
        message = says(note) if note else None
        await self.stub.UpdateTaskStatus(calls.UpdateTaskStatusRequest(task_id=task, status=status, message=message))

    async def complete(self, task: str, part: models.Part | None, note: str = "") -> None:
        found = [models.Artifact(artifact_id=f"{task}-1", name="answer", parts=[part])] if part else []
        message = says(note) if note else None
        await self.stub.CompleteTask(calls.CompleteTaskRequest(task_id=task, artifacts=found, message=message))

    async def work(self, task: models.Task) -> None:
        last, name = task.messages[-1], task.task_id
        words = " ".join(part.text_part.text for part in last.parts if part.HasField("text_part"))
        kind = f"{last.message_id} {words}"
        if len(task.messages) > 1:
            await self.complete(name, text(f"you said: {words}"))
        elif "message-response" in kind:
            await self.complete(name, None, "Direct message response")
        elif "input-required" in kind:
            await self.report(name, models.TASK_STATUS_INPUT_REQUIRED, "What else?")
        elif "reject" in kind:
            await self.report(name, models.TASK_STATUS_REJECTED, "not this one")
        elif "chunked" in kind:
            await self.report(name, models.TASK_STATUS_WORKING)
            await self.stub.SendStreamingArtifact(self.chunks(name))
            await self.complete(name, None)
        elif "resubscribe" in kind or "working" in kind:
            await self.report(name, models.TASK_STATUS_WORKING, "this takes 4 s")
            await asyncio.sleep(4)
            with contextlib.suppress(grpc.aio.AioRpcError):  # canceled meanwhile
                await self.complete(name, text("done"))
        elif "stream" in kind:
            await self.report(name, models.TASK_STATUS_WORKING)
            await self.complete(name, text("Stream hello from TCK"))
        else:
            await self.complete(name, artifact(kind) or text(words or "done"))

    @staticmethod
    async def chunks(task: str) -> AsyncIterator[calls.SendStreamingArtifactRequest]:
        one = {"task_id": task, "artifact_id": "chunked"}
        start = pieces.StreamStart(artifact_name="story", media_type="text/plain", **one)
        yield calls.SendStreamingArtifactRequest(stream_start=start)
        # The second piece ends inside a letter.
        story = "once upon a tíme".encode()
        for number, part in enumerate([story[:5], story[5:14], story[14:]]):
            chunk = pieces.StreamChunk(sequence=number, data=part, is_last=number == 2, **one)
            yield calls.SendStreamingArtifactRequest(stream_chunk=chunk)
        end = pieces.StreamEnd(reason=pieces.STREAM_END_REASON_COMPLETE, **one)
        yield calls.SendStreamingArtifactRequest(stream_end=end)


async def run(place: str, daemon: str, home: str) -> None:
    async with Node(card=CARD, home=home, daemon_path=daemon) as node:
        serving = asyncio.create_task(Agent(node).serve())
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, serving.cancel)
        print(f"http://{place}/", flush=True)
        await asyncio.wait([serving])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("place", metavar="HOST:PORT", help="where A2A is served")
    parser.add_argument("--bin", default=str(ROOT / ".build/release"))
    parser.add_argument("--webhooks", default="127.0.0.1,localhost", help="where callers may have webhooks")
    parser.add_argument("--card-version", default="1.0", help="of the card for suites, which name no version")
    a = parser.parse_args()
    home = tempfile.mkdtemp(prefix="a2a-", dir="/tmp")
    os.environ.update(
        HOME=home,
        AGENTANYCAST_BRIDGE_LISTEN=a.place,
        AGENTANYCAST_BRIDGE_WEBHOOKS=a.webhooks,
        AGENTANYCAST_BRIDGE_CARD_VERSION=a.card_version,
        AGENTANYCAST_LISTEN_ADDRS="/ip4/127.0.0.1/tcp/0",
        AGENTANYCAST_ENABLE_MDNS="false",
    )
    try:
        asyncio.run(run(a.place, str(pathlib.Path(a.bin).resolve() / "agentanycastd"), home))
    finally:
        shutil.rmtree(home, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
