"""This checkout's Python package. It is loaded at its first use, so a test can set POSTHOUSE_AGENT_LIBRARY before."""

import importlib.util
import sys

from harness.node import ROOT

sys.path.insert(0, str(ROOT / "python"))
_spec = importlib.util.find_spec("posthouse")
_spec.loader = importlib.util.LazyLoader(_spec.loader)
posthouse = importlib.util.module_from_spec(_spec)
sys.modules["posthouse"] = posthouse
_spec.loader.exec_module(posthouse)
