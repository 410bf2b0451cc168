"""Reads a node's /metrics, and runs Prometheus' own checker."""

import re
import subprocess


def promtool(*words: str, text: str = "") -> str:
    """Returns promtool's complaints; empty if it has none."""
    done = subprocess.run(["promtool", *words], input=text, capture_output=True, text=True, timeout=120, check=False)
    return f"exit {done.returncode}: {done.stdout}{done.stderr}" if done.returncode else ""


class Scrape:
    """One answer of /metrics."""

    def __init__(self, text: str) -> None:
        self.text = text
        lines = (line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))
        self.series = {name: float(value) for name, value in lines}
        self.skills = set(re.findall(r'\bskill="([^"]+)"', text)) - {"other"}

    def total(self, metric: str, **labels: str) -> float:
        """Adds up the series of `posthouse_METRIC` that have these labels."""
        pairs = [f'{label}="{value}"' for label, value in labels.items()]
        return sum(
            value
            for name, value in self.series.items()
            if name.partition("{")[0] == f"posthouse_{metric}" and all(pair in name for pair in pairs)
        )

    def fallen_since(self, earlier: "Scrape") -> list[str]:
        """Returns the counters that are lower than in the earlier scrape."""
        return [
            name
            for name, value in self.series.items()
            if re.match(r"\w+_(total|bucket|count|sum)\b", name) and value < earlier.series.get(name, 0)
        ]
