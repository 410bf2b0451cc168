"""An open agent in the library. Every public agent class is a layer over it."""

from __future__ import annotations

import contextlib
import dataclasses
import os
from collections.abc import Iterator

from .. import _arguments
from .._backend import library
from .._channels import closing as _closing
from .._channels import consumers
from .._channels.channel_table import ChannelTable
from .._channels.closing import Closing
from ..errors import PosthouseError
from . import issuer, log_events
from .connection import Connection
from .long_poll import OfferPoll
from .requests import AgentRequests
from .settings import Settings


class AgentCore:
    """Holds the agent's directory and its channels, from its construction until its close."""

    def __init__(self, settings: Settings) -> None:
        opened = library.run("agent", settings.fields()).fields
        self.settings = settings
        self.peer_id = str(opened["peer_id"])
        self.fingerprint = str(opened["fingerprint"])
        self.requests = AgentRequests(Connection(int(opened["agent"]), **settings.addresses()))
        self.channels = ChannelTable(self.requests, os.path.realpath(opened["directory"]), self.peer_id)
        self.offers = OfferPoll(self.requests)
        issuer.keep_alive(settings.sign_in, self.requests.connection)
        log_events.start()
        consumers.watch_threads()
        _closing.watch_worker_exit()

    @classmethod
    def open_replica(cls, settings: Settings) -> AgentCore:
        """Opens the settings' directory, or the first of its ``replicas/N`` that is not in use."""
        directory = settings.directory
        number = 1
        while True:
            try:
                return cls(dataclasses.replace(settings, directory=directory))
            except PosthouseError as error:
                if error.reason != "directory_in_use":
                    raise
            number += 1
            directory = os.path.join(settings.directory, "replicas", str(number))

    @contextlib.contextmanager
    def closing_on_error(self) -> Iterator[None]:
        """Releases the directory if a later step of the opening fails."""
        try:
            yield
        except BaseException as error:
            if closing := self.begin_close(0, error):
                closing.run()
            raise

    def begin_close(self, timeout: float | None, error: BaseException | None) -> Closing | None:
        """Returns the close to run, or None if the agent was closed before. ``error`` is the exception under way."""
        end = _arguments.deadline(timeout)
        library.check_fork()
        if (channels := self.channels.end()) is None:
            return None
        self.offers.close()
        return Closing(channels, self.requests.close, end, error)
