"""A container network: a bridge, a DNS server on it, and ports that are published on the host."""

import itertools
import socket
import struct
import threading
from collections.abc import Callable
from contextlib import suppress

from .commands import run

SUBNETS = itertools.count(1)
TYPE_A, NXDOMAIN = 1, 3


def in_background(function: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=function, args=arguments, daemon=True).start()


class Network:
    """`resolve` returns the addresses of a name. No address is assigned twice."""

    def __init__(self, resolve: Callable[[str], list[str]]) -> None:
        self._subnet, self._hosts, self._resolve = next(SUBNETS), itertools.count(2), resolve
        self._bridge, self.gateway = f"bridge{self._subnet}", f"10.{self._subnet}.0.1"
        run("ip", "-batch", "-", stdin=f"""
            link add {self._bridge} address 02:00:00:00:00:{self._subnet:02x} type bridge
            address add {self.gateway}/24 dev {self._bridge}
            link set {self._bridge} up
        """)
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind((self.gateway, 53))
        in_background(self._serve_dns, server)

    def attach(self) -> str:
        """Creates a network namespace, and returns its address, which is also its name."""
        address = f"10.{self._subnet}.0.{next(self._hosts)}"
        run("ip", "netns", "add", address)
        run("ip", "link", "add", f"v{address}", "up", "master", self._bridge, "type", "veth", "peer", "name", "eth0", "netns", address)
        run("ip", "-netns", address, "-batch", "-", stdin=f"address add {address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n")
        return address

    def detach(self, address: str) -> None:
        """Open connections are not reset: their packets are lost."""
        run("ip", "link", "set", f"v{address}", "nomaster")

    def _serve_dns(self, server: socket.socket) -> None:
        while True:
            query, client = server.recvfrom(512)
            labels, end = [], 12
            while length := query[end]:
                labels.append(query[end + 1 : end + 1 + length].decode())
                end += 1 + length
            addresses = self._resolve(".".join(labels).lower())
            answers = addresses if struct.unpack_from("!H", query, end + 1) == (TYPE_A,) else []
            header = query[:2] + struct.pack("!5H", 0x8580 | (0 if addresses else NXDOMAIN), 1, len(answers), 0, 0)
            # 0xC00C points to the name in the question.
            records = [struct.pack("!3HIH", 0xC00C, TYPE_A, 1, 5, 4) + socket.inet_aton(address) for address in answers]
            server.sendto(header + query[12 : end + 5] + b"".join(records), client)


def publish(address: tuple[str, int], target: Callable[[], tuple[str, int]]) -> None:
    """Forwards connections to the current target, as Docker's proxy does."""
    listener = socket.create_server(address)

    def copy(source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def forward(client: socket.socket) -> None:
        with client, suppress(OSError), socket.create_connection(target(), timeout=1) as server:
            server.settimeout(None)
            in_background(copy, client, server)
            copy(server, client)

    def accept() -> None:
        while True:
            in_background(forward, listener.accept()[0])

    in_background(accept)
