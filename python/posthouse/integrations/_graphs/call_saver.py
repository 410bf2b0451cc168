"""The checkpointer of a graph that has none of its own. It stores the latest checkpoints in the call's state."""

from __future__ import annotations

import asyncio
import base64
import copy
import threading
from collections.abc import Sequence
from typing import Any

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import WRITES_IDX_MAP, BaseCheckpointSaver, CheckpointTuple, get_checkpoint_metadata

from ..._calls.payload import Value
from .._toolkit.served_run import ServedRun

# A checkpoint with this metadata has channels whose values are rebuilt from the writes of its ancestors.
_HAS_DELTAS = "counters_since_delta_snapshot"


class CallSaver(BaseCheckpointSaver):  # type: ignore[misc]
    """LangGraph makes shallow copies of a checkpointer, so no attribute is ever reassigned."""

    def __init__(self, run: ServedRun) -> None:
        super().__init__()
        self._run = run
        # A subgraph in a blocking node calls from its thread.
        self._lock = threading.Lock()
        # By namespace and checkpoint id: `body`, `parent` and `writes`. The writes can arrive before the body.
        self._spaces: dict[str, dict[str, dict[str, Any]]] = run.record.checkpoint.get("spaces", {})
        # The first value that could not be serialised. Such a graph runs, but cannot be resumed.
        self._problems: list[str] = []
        run.before_saving.append(self._export)

    def _export(self) -> None:
        if self._problems:
            raise TypeError(self._problems[0])
        with self._lock:
            self._run.record.checkpoint["spaces"] = copy.deepcopy(self._spaces)

    def _dump(self, value: Value) -> list[str]:
        if self._problems:
            return []
        try:
            kind, data = self.serde.dumps_typed(value)
        except Exception as error:
            self._problems.append(str(error))
            return []
        return [kind, base64.b64encode(data).decode()]

    def _load(self, dumped: list[str]) -> Value:
        return self.serde.loads_typed((dumped[0], base64.b64decode(dumped[1])))

    def _entry(self, config: RunnableConfig, name: str) -> dict[str, Any]:
        return self._spaces.setdefault(_namespace(config), {}).setdefault(name, {"writes": {}})

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        with self._lock:
            entries = {name: one for name, one in self._spaces.get(_namespace(config), {}).items() if "body" in one}
            name = config["configurable"].get("checkpoint_id") or max(entries, default="")
            if self._problems or not (entry := entries.get(name)):
                return None
            ordered = sorted(entry["writes"].values())
        checkpoint, metadata = self._load(entry["body"])
        writes = [(task, channel, self._load(value)) for _, task, _, channel, value in ordered]
        parent = _address(config, entry["parent"]) if entry["parent"] else None
        return CheckpointTuple(_address(config, name), checkpoint, metadata, parent, writes)

    def put(self, config: RunnableConfig, checkpoint: Value, metadata: Value, new_versions: Value) -> RunnableConfig:
        name = checkpoint["id"]
        body = self._dump([checkpoint, get_checkpoint_metadata(config, metadata)])
        with self._lock:
            self._entry(config, name).update(body=body, parent=config["configurable"].get("checkpoint_id"))
            if _HAS_DELTAS not in metadata:
                self._prune(_namespace(config), name)
        return _address(config, name)

    def _prune(self, namespace: str, latest: str) -> None:
        """Drops the earlier checkpoints of a graph, and those of its finished tasks' subgraphs. Ids grow with time."""
        for name, entries in list(self._spaces.items()):
            if name == namespace:
                self._spaces[name] = {one: entry for one, entry in entries.items() if one >= latest}
            elif not namespace and ":" in name and max(entries) < latest:
                del self._spaces[name]

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Value]], task_id: str, task_path: str = ""
    ) -> None:
        with self._lock:
            stored = self._entry(config, config["configurable"]["checkpoint_id"])["writes"]
            for position, (channel, value) in enumerate(writes):
                index = WRITES_IDX_MAP.get(channel, position)
                if index < 0 or f"{task_id}/{index}" not in stored:
                    stored[f"{task_id}/{index}"] = [task_path, task_id, index, channel, self._dump(value)]

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return self.get_tuple(config)

    async def aput(
        self, config: RunnableConfig, checkpoint: Value, metadata: Value, new_versions: Value
    ) -> RunnableConfig:
        address = self.put(config, checkpoint, metadata, new_versions)
        await self._save()
        return address

    async def aput_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Value]], task_id: str, task_path: str = ""
    ) -> None:
        self.put_writes(config, writes, task_id, task_path)
        await self._save()

    async def _save(self) -> None:
        if asyncio.get_running_loop() is self._run.loop:
            await self._run.save()


def _namespace(config: RunnableConfig) -> str:
    return str(config["configurable"].get("checkpoint_ns", ""))


def _address(config: RunnableConfig, name: str) -> RunnableConfig:
    thread = config["configurable"]["thread_id"]
    return {"configurable": {"thread_id": thread, "checkpoint_ns": _namespace(config), "checkpoint_id": name}}
