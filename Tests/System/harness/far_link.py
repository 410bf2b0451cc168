"""A slow, lossy way from a network namespace to itself."""

import contextlib
import fcntl
import random
import select
import struct
import subprocess
import threading
import time
from collections import deque
from collections.abc import Iterator

TUNSETIFF, IFF_TUN_WITHOUT_INFO = 0x400454CA, 0x1001


@contextlib.contextmanager
def far_link(delay_seconds: float, loss: float) -> Iterator[str]:
    """Yields an address that leads to the namespace's wildcard listeners, with the delay and loss each way."""
    stopping = threading.Event()

    def carry() -> None:
        under_way: deque[tuple[float, bytes]] = deque()
        while not stopping.is_set():
            wait = max(0, under_way[0][0] - time.monotonic()) if under_way else 0.05
            if select.select([device], [], [], wait)[0]:
                packet = device.read(2048)
                if packet[0] >> 4 == 4 and random.random() >= loss:
                    # Swapping source and destination changes no checksum.
                    mirrored = packet[:12] + packet[16:20] + packet[12:16] + packet[20:]
                    under_way.append((time.monotonic() + delay_seconds, mirrored))
            while under_way and under_way[0][0] <= time.monotonic():
                device.write(under_way.popleft()[1])

    with open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN_WITHOUT_INFO))
        for line in ("ip address add 10.8.0.1/30 dev far", "ip link set far up"):
            subprocess.run(line.split(), check=True)
        thread = threading.Thread(target=carry)
        thread.start()
        try:
            yield "10.8.0.2"
        finally:
            stopping.set()
            thread.join()
