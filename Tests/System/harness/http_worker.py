"""A `posthouse-http-worker` for the skill with a case's name."""

import pathlib
import socket
import sys
import tempfile

from harness.assistant import Program
from harness.proxy import nginx_configuration, reserved_address, running

SECRET = "s3cr3t-of-the-service"


def http_worker(case, *words, **variables):
    own = {"CREDENTIAL": case.relay.credential(case.name, case.name), "HTTP_HEADERS": f"Authorization: Bearer {SECRET}"}
    command = [sys.executable, "-m", "posthouse.integrations.http_worker", case.name, *map(str, words)]
    return Program(case, command, own | variables)


def folder_of(case):
    return pathlib.Path(case.enter_context(tempfile.TemporaryDirectory()))


def nginx_before(case, port):
    """The URL of an nginx that forwards to this port, and answers 502 while the port is closed."""
    address = case.enter_context(reserved_address())
    location = f"proxy_pass http://127.0.0.1:{port}; proxy_http_version 1.1; proxy_buffering off;"
    server = f"server {{ listen {address}; location / {{ {location} }} }}"
    case.enter_context(running("nginx", nginx_configuration("", server), address))
    return f"http://{address}"


def held_port(case):
    """A port of the case, which refuses connections unless a server listens there with SO_REUSEPORT."""
    holder = case.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    holder.bind(("127.0.0.1", 0))
    return holder.getsockname()[1]
