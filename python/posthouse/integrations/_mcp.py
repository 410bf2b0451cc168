"""What `skytale_sdk` calls this module."""

from ._assistant.options import command
from .mcp import main, make_server

__all__ = ["main", "make_server"]

if __name__ == "__main__":
    command()
