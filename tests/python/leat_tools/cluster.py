"""The cluster rig of all Python tests and benchmarks. cluster_check.py shows its use."""

import os
import signal
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Self

from .leat import Leat, require_binary, run_leat
from .links import Links
from .ports import free_port
from .wait import wait_until

REPLICATED = {"default.replication.factor": 3, "min.insync.replicas": 2, "offsets.topic.replication.factor": 3}
# An unoptimized broker on a busy machine stalls for longer than the defaults.
LONG_TIMEOUTS = {"leat.election.timeout.ms": 5000, "leat.liveness.timeout.ms": 7500}


def _supported_timeouts(binary: Path) -> dict[str, int]:
    """Releases up to 0.3.0 reject the keys."""
    known = run_leat("config", binary=binary).stdout
    return {key: value for key, value in LONG_TIMEOUTS.items() if key in known}


@dataclass
class Ports:
    kafka: int = field(default_factory=free_port)
    peers: int = field(default_factory=free_port)
    http: int | None = field(default_factory=free_port)


class Cluster:
    """Brokers 1 to N, which run during a `with` block. With three or more, topics have three replicas.

    `racks` are assigned in turn. `has_proxies` allows `links.cut`. `default_timeouts` is for
    benchmarks, and for tests that want frequent elections."""

    own_session = False

    def __init__(
        self, directory: Path, brokers: int = 3, *, racks: Sequence[str] = (), settings: Mapping[str, object] | None = None,
        binary: Path | None = None, has_proxies: bool = False, default_timeouts: bool = False,
    ) -> None:
        self.directory, self.racks, self.binary, self.has_proxies = directory, racks, require_binary(binary), has_proxies
        self.nodes, self.links = list(range(1, brokers + 1)), Links()
        timeouts = {} if default_timeouts else _supported_timeouts(self.binary)
        self.settings = {**(REPLICATED if brokers >= 3 else {}), **timeouts, **(settings or {})}
        self.ports: dict[int, Ports] = defaultdict(Ports)
        self.servers: dict[int, Leat] = {}

    def __enter__(self) -> Self:
        try:
            self.start(*self.nodes)
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.kill(*self.servers)
        self.links.close()

    @property
    def bootstrap(self) -> str:
        return ",".join(f"127.0.0.1:{self.ports[node].kafka}" for node in self.nodes)

    def command(self, *words: object, text: str = "") -> str:
        return run_leat(*words, "-b", self.bootstrap, text=text, binary=self.binary).stdout

    def launch(self, node: int) -> None:
        """Starts a broker and returns at once. A new id joins the cluster."""
        ports = self.ports[node]
        settings: dict[str, object] = {}
        if self.racks:
            settings["broker.rack"] = self.racks[(node - 1) % len(self.racks)]
        if self.has_proxies:
            settings["leat.peer.advertised"] = self._peer_address(node)
        flags = ["--node-id", node, "--peer-listen", f"127.0.0.1:{ports.peers}", "--cluster", ",".join(map(self._peer_address, self.nodes))]
        self.servers[node] = Leat(
            self.directory / f"node-{node}", listen=f"127.0.0.1:{ports.kafka}", http=f"127.0.0.1:{ports.http}" if ports.http else "",
            settings=settings | self.settings, flags=flags, binary=self.binary, log_level=os.environ.get("LEAT_LOG"), own_session=self.own_session)

    def start(self, *nodes: int) -> None:
        """Starts brokers, and waits until they are ready."""
        for node in nodes:
            self.launch(node)
        self.wait_ready(*nodes)

    def wait_ready(self, *nodes: int) -> None:
        """Raises if one of the brokers has exited."""
        for node in nodes:
            wait_until(f"broker {node} is ready", partial(self._is_ready, node), retry_on=OSError)

    def kill(self, *nodes: int) -> None:
        self._signal(nodes, signal.SIGKILL)
        for node in nodes:
            self.servers[node].process.wait()

    def stop(self, *nodes: int) -> None:
        self._signal(nodes, signal.SIGTERM)
        for node in nodes:
            server = self.servers[node]
            wait_until(f"broker {node} has stopped", lambda: server.process.poll() is not None)
            if server.process.returncode != 0:
                server.check()

    def restart(self, node: int) -> None:
        self.stop(node)
        self.start(node)

    def pause(self, *nodes: int) -> None:
        self._signal(nodes, signal.SIGSTOP)

    def resume(self, *nodes: int) -> None:
        self._signal(nodes, signal.SIGCONT)

    def panics(self) -> list[str]:
        """What the brokers have logged about panics, in all their runs."""
        logs = [(server.log.name, server.log.read_text(errors="replace").splitlines()) for server in self.servers.values()]
        return [f"{name}: {' '.join(lines[at : at + 2])}" for name, lines in logs for at, line in enumerate(lines) if "panicked" in line]

    def _signal(self, nodes: Sequence[int], number: signal.Signals) -> None:
        for node in nodes:
            self.servers[node].process.send_signal(number)

    def _peer_address(self, node: int) -> str:
        port = self.ports[node].peers
        return self.links.address(node, port) if self.has_proxies else f"127.0.0.1:{port}"

    def _is_ready(self, node: int) -> bool:
        self.servers[node].check()
        self.servers[node].get("/readyz")
        return True
