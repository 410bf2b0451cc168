"""LangChain's agents are graphs of LangGraph, so one adapter serves both."""

from .langgraph import add_skill, tools

__all__ = ["add_skill", "tools"]
