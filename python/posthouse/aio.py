"""The released import path of the channel and the client for asyncio."""

from ._channels.message import Message
from .async_channel import Channel
from .skytale.aio import Client
from .skytale.client import Offer, SkytaleClient

__all__ = ["Channel", "Client", "Message", "Offer", "SkytaleClient"]
