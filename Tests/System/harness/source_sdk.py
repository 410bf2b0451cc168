"""The Python package of this source tree, on the agent library in the folder that `--bin` names."""

import argparse
import os
import pathlib
import sys

from harness.node import ROOT

_parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
_parser.add_argument("--bin", type=pathlib.Path, default=ROOT / ".build/release")
_library = _parser.parse_known_args()[0].bin.resolve() / "libposthouse_agent.so"
os.environ.setdefault("POSTHOUSE_AGENT_LIBRARY", str(_library))
sys.path.insert(0, str(ROOT / "python"))

from posthouse import Agent, Ask, BlockingAgent, Call, CallError, Retry, SkytaleError  # noqa: E402 (loads the library)

__all__ = ["Agent", "Ask", "BlockingAgent", "Call", "CallError", "Retry", "SkytaleError"]
