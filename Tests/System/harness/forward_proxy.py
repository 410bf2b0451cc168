"""A forward proxy on loopback that alone knows some names, and requires a password."""

import base64
import contextlib
import select
import socket
import socketserver


class ForwardProxy(socketserver.ThreadingTCPServer):
    """Tunnels to the hosts of `names`, and answers other requests with 403. `asked` has all requests' targets."""

    daemon_threads = True
    PASSWORD = "open sesame"

    def __init__(self, names: dict[str, str], only_port: str | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Tunnel)
        self.names = names
        self.only_port = only_port
        self.asked: list[str] = []
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.url = f"http://user:{self.PASSWORD.replace(' ', '%20')}@{self.address}"


class Tunnel(socketserver.StreamRequestHandler):
    server: ForwardProxy
    rbufsize = 0

    def handle(self) -> None:
        head = b"".join(iter(lambda: self.rfile.readline().rstrip(b"\r\n") + b" ", b" "))
        if not head:
            return
        method, target = head.decode().split()[:2]
        self.server.asked.append(target)
        host, _, port = target.rpartition(":")
        if base64.b64encode(f"user:{self.server.PASSWORD}".encode()) not in head:
            self.wfile.write(b"HTTP/1.1 407 Proxy Authentication Required\r\ncontent-length: 0\r\n\r\n")
        elif method != "CONNECT" or host not in self.server.names or self.server.only_port not in (None, port):
            self.wfile.write(b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n")
        else:
            with contextlib.suppress(OSError), socket.create_connection((self.server.names[host], int(port))) as far:
                self.wfile.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
                self.carry(far)

    def carry(self, far: socket.socket) -> None:
        other = {far: self.connection, self.connection: far}
        while True:
            for ready in select.select(list(other), [], [])[0]:
                if not (data := ready.recv(1 << 16)):
                    return
                other[ready].sendall(data)
