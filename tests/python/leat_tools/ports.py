"""The port allocator of all Python tests. It reserves blocks of ports as tests/src/port.rs does, so
concurrent runs never share a port."""

import socket
import threading
from contextlib import ExitStack, suppress

PORTS, BLOCK_PORTS = range(12_000, 32_000), 100

_lock, _reservations, _unused = threading.Lock(), ExitStack(), range(0)


def free_port(count: int = 1) -> int:
    """Allocates `count` consecutive ports for the life of this process, and returns the first."""
    global _unused
    with _lock:
        while True:
            if len(_unused) < count:
                _unused = _reserve(count + -count % BLOCK_PORTS)
            ports, _unused = _unused[:count], _unused[count:]
            if all(map(_is_free, ports)):
                return ports[0]


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


def _reserve(count: int) -> range:
    for first in range(PORTS.start, PORTS.stop - count + 1, BLOCK_PORTS):
        with suppress(OSError), ExitStack() as blocks:
            for block in range(first, first + count, BLOCK_PORTS):
                blocks.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0leat-test-ports-{block}".ljust(108, "."))
            _reservations.push(blocks.pop_all())
            return range(first, first + count)
    raise RuntimeError(f"all ports of {PORTS} are reserved")


def _is_free(port: int) -> bool:
    with suppress(OSError), socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe.bind(("127.0.0.1", port))
        return True
    return False
