"""Syncs a chart in the order of Argo CD, as "Helm Hooks" in its user guide and pkg/sync of its gitops-engine define it.
Argo CD itself does not run, and nothing is pruned."""

import itertools
import json

import yaml
from harness.node import poll
from harness.pod import Object
from harness.release import NAMESPACE, Release

# A first sync is like any other: it runs the hooks of both installations and upgrades.
PRE_SYNC = {"pre-install", "pre-upgrade"}
POST_SYNC = {"post-install", "post-upgrade"}


class HookError(Exception):
    """A hook's first pod has failed. The text is its log."""


def _annotation(one: Object, name: str) -> str:
    return (one["metadata"].get("annotations") or {}).get(f"helm.sh/{name}", "")


def _wave(one: Object) -> int:
    return int(_annotation(one, "hook-weight") or 0)


class Sync:
    """One sync, which sees the chart through `helm template` alone."""

    def __init__(self, release: Release, chart: str, *values: str) -> None:
        self.release = release
        self.objects = [one for one in yaml.safe_load_all(release.helm("template", *values, chart=chart).stdout) if one]
        self.hooks = sorted((one for one in self.objects if _annotation(one, "hook")), key=_wave)

    def begin(self) -> None:
        """The phases PreSync and Sync."""
        self._run_hooks(PRE_SYNC)
        self._kubectl([one for one in self.objects if one not in self.hooks], "apply")

    def finish(self) -> None:
        """Waits until the StatefulSet is healthy, and runs the phase PostSync."""
        self._kubectl(
            [one for one in self.objects if one["kind"] == "StatefulSet"], "rollout", "status", "--timeout=8m"
        )
        self._run_hooks(POST_SYNC)
        self._delete(self.hooks, "hook-succeeded")

    def _run_hooks(self, events: set[str]) -> None:
        hooks = [one for one in self.hooks if events & set(_annotation(one, "hook").split(","))]
        for _, group in itertools.groupby(hooks, _wave):
            wave = list(group)
            self._delete(wave, "before-hook-creation")
            self._kubectl(wave, "apply")
            for job in (one for one in wave if one["kind"] == "Job"):
                self._await(job["metadata"]["name"])

    def _await(self, job: str) -> None:
        path = f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs/{job}"
        outcome = poll(
            540, lambda: {"succeeded", "failed"} & set(self.release.api.request("GET", path)[1]["status"]), 0.5
        )
        if outcome != {"succeeded"}:
            logs = [pod.log() for pod in list(self.release.kubelet.history.values()) if pod.name.startswith(job)]
            raise HookError(f"{job}: {''.join(logs[-1:])}")

    def _delete(self, hooks: list[Object], policy: str) -> None:
        self._kubectl(
            [one for one in hooks if policy in _annotation(one, "hook-delete-policy")], "delete", "--ignore-not-found"
        )

    def _kubectl(self, objects: list[Object], *words: str) -> None:
        if objects:
            self.release.kubectl(*words, "-f", "-", stdin="\n".join(map(json.dumps, objects)))
