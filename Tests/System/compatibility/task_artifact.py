#!/usr/bin/env python3
"""An artifact of 1 GiB (128 MiB in `make test-all`) streams from agent to agent, and both daemons stay small.

Each daemon may grow by 64 MiB."""

# /// rows
# [task-artifact]
# shows = "1 GiB from agent to agent, and both daemons stay small"
# seconds = 60
# full = 300
# ///

import hashlib
import threading
import time
from collections.abc import Iterator

import grpc
from agentanycast._generated.agentanycast.v1 import a2a_models_pb2 as models
from agentanycast._generated.agentanycast.v1 import node_service_pb2 as calls
from agentanycast._generated.agentanycast.v1 import streaming_pb2 as pieces
from harness.anycast import Daemon, method
from harness.node import Report, arguments

PIECE = 512 << 10
MOST_MIB = 64


def chunk(number: int) -> bytes:
    """Another one for each number."""
    return number.to_bytes(8, "big") * (PIECE // 8)


def artifact(task: str, count: int) -> Iterator[calls.SendStreamingArtifactRequest]:
    one = {"task_id": task, "artifact_id": "a"}
    yield calls.SendStreamingArtifactRequest(stream_start=pieces.StreamStart(artifact_name="big", **one))
    for number in range(count):
        piece = pieces.StreamChunk(sequence=number, data=chunk(number), is_last=number == count - 1, **one)
        yield calls.SendStreamingArtifactRequest(stream_chunk=piece)
    yield calls.SendStreamingArtifactRequest(
        stream_end=pieces.StreamEnd(reason=pieces.STREAM_END_REASON_COMPLETE, **one)
    )


def main() -> int:
    a = arguments(__doc__, mib=0)
    report = Report("a large artifact")
    count = (a.mib or (1_024 if a.counts == "proof" else 128)) * (1 << 20) // PIECE
    asker, worker = Daemon(a.bin), Daemon(a.bin)
    with grpc.insecure_channel(asker.calls) as asking, grpc.insecure_channel(worker.calls) as working:
        address = worker.address
        method(asking, "ConnectPeer")(
            calls.ConnectPeerRequest(peer_id=worker.id, addresses=[address]), timeout=10, wait_for_ready=True
        )
        message = models.Message(parts=[models.Part(text_part=models.TextPart(text="a large one, please"))])
        task = method(asking, "SendTask")(calls.SendTaskRequest(peer_id=worker.id, message=message), timeout=10).task
        incoming = method(working, "SubscribeIncomingTasks")(calls.SubscribeIncomingTasksRequest())
        assert next(iter(incoming)).task.task_id == task.task_id
        idle = [daemon.idle_memory() for daemon in (asker, worker)]
        for daemon in (asker, worker):
            daemon.forget_peak()
        began = time.monotonic()
        call = method(working, "SendStreamingArtifact")
        sending = threading.Thread(target=call, args=(artifact(task.task_id, count),), daemon=True)
        sending.start()
        got, want = hashlib.sha256(), hashlib.sha256()
        bytes_ = 0
        for event in method(asking, "SubscribeTaskStream")(calls.SubscribeTaskStreamRequest(task_id=task.task_id)):
            kind = event.WhichOneof("event")
            if kind == "stream_chunk":
                want.update(chunk(event.stream_chunk.sequence))
                got.update(event.stream_chunk.data)
                bytes_ += len(event.stream_chunk.data)
            elif kind == "stream_end":
                break
        seconds = time.monotonic() - began
        sending.join(20)
        report.number(f"{bytes_ >> 20} MiB in {seconds:.1f} s: {bytes_ / seconds / 1e6:.0f} MB/s")
        report.check("all of it arrives as it was sent", (bytes_, got.digest()) == (count * PIECE, want.digest()))
        for name, daemon, before in (("asker's", asker, idle[0]), ("worker's", worker, idle[1])):
            grown = (daemon.memory("VmHWM") - before) / (1 << 20)
            report.check(f"the {name} daemon grows by at most {MOST_MIB} MiB", grown <= MOST_MIB, f"{grown:.1f} MiB")
        incoming.cancel()
    for daemon in (asker, worker):
        daemon.end()
    return report.finish()


if __name__ == "__main__":
    raise SystemExit(main())
