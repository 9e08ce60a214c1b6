"""A proxy in front of each broker's peer listener, so that the link between any two can be cut. As in
tests/it/harness/net.rs, data on a cut link is held back, and arrives when the link is restored."""

import socket
import threading
from collections.abc import Iterable
from contextlib import suppress
from itertools import product

from .ports import free_port

# The Protobuf tags with which a `Hello` starts.
VERSION, CLUSTER_ID, NODE_ID = 0x08, 0x12, 0x18


class Links:
    def __init__(self) -> None:
        self._listeners: dict[int, socket.socket] = {}
        self._cut: set[frozenset[int]] = set()
        self._changed = threading.Condition()

    def address(self, node: int, peer_port: int) -> str:
        """The address of a node's proxy, which starts on first use."""
        if node not in self._listeners:
            self._listeners[node] = socket.create_server(("127.0.0.1", free_port()))
            threading.Thread(target=self._accept, args=(node, peer_port), daemon=True).start()
        return f"127.0.0.1:{self._listeners[node].getsockname()[1]}"

    def cut(self, one_side: Iterable[int], other_side: Iterable[int]) -> None:
        assert self._listeners, "the cluster needs `has_proxies`"
        with self._changed:
            self._cut.update(map(frozenset, product(one_side, other_side)))

    def restore(self) -> None:
        with self._changed:
            self._cut.clear()
            self._changed.notify_all()

    def close(self) -> None:
        self.restore()
        _shut_down(*self._listeners.values())

    def _accept(self, node: int, peer_port: int) -> None:
        with suppress(OSError), self._listeners[node] as listener:
            while True:
                threading.Thread(target=self._proxy, args=(listener.accept()[0], node, peer_port), daemon=True).start()

    def _proxy(self, source: socket.socket, node: int, peer_port: int) -> None:
        with suppress(OSError, IndexError), source, socket.create_connection(("127.0.0.1", peer_port)) as target:
            length = source.recv(4, socket.MSG_WAITALL)
            hello = length + source.recv(int.from_bytes(length), socket.MSG_WAITALL)
            link = frozenset((_sender(hello), node))
            responses = threading.Thread(target=self._copy, args=(target, source, link, b""), daemon=True)
            responses.start()
            self._copy(source, target, link, hello)
            responses.join()

    def _copy(self, source: socket.socket, target: socket.socket, link: frozenset[int], data: bytes) -> None:
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := data or source.recv(64 << 10):
                self._wait_connected(link)
                target.sendall(data)
                data = b""
        self._wait_connected(link)
        _shut_down(source, target)

    def _wait_connected(self, link: frozenset[int]) -> None:
        with self._changed:
            self._changed.wait_for(lambda: link not in self._cut)


def _shut_down(*sockets: socket.socket) -> None:
    for each in sockets:
        with suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


def _sender(hello: bytes) -> int:
    """The node id in the first frame of a connection. Supports only one-byte varints."""
    at = 8
    while hello[at] in (VERSION, CLUSTER_ID):
        at += 2 + (hello[at + 1] if hello[at] == CLUSTER_ID else 0)
    assert hello[at] == NODE_ID, f"{hello!r} is not a Hello"
    return hello[at + 1]
