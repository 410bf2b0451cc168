"""A TCP proxy on loopback that counts the bytes of both directions."""

import contextlib
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator

from harness.proxy import connect


class CountingProxy(socketserver.ThreadingTCPServer):
    """`target` is asked for each connection, so a node may restart on another port."""

    daemon_threads = True

    def __init__(self, target: Callable[[], str]) -> None:
        super().__init__(("127.0.0.1", 0), _Connection)
        self.target = target
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.bytes = 0
        self._lock = threading.Lock()

    def carry(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                with self._lock:
                    self.bytes += len(data)
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class _Connection(socketserver.BaseRequestHandler):
    server: CountingProxy

    def handle(self) -> None:
        with contextlib.suppress(OSError), connect(self.server.target()) as far:
            back = threading.Thread(target=self.server.carry, args=(far, self.request), daemon=True)
            back.start()
            self.server.carry(self.request, far)
            back.join()


@contextlib.contextmanager
def counting(target: Callable[[], str]) -> Iterator[CountingProxy]:
    with CountingProxy(target) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()
