"""Faults and operator actions, one at a time. The seed decides their order and their targets."""

import json
import shutil
import time
from collections.abc import Callable, Iterator
from itertools import takewhile
from random import Random

from ..connectors.proxy import Proxy
from ..connectors.servers import Database
from ..leat import run_leat
from .brokers import LONG_LIVED, Brokers
from .connectors import CONNECTORS
from .model import LANES
from .pipelines import CONDITION
from .reader import Reader
from .workload import retry


class Actions:
    def __init__(self, brokers: Brokers, store: Proxy, database: Database, seed: int, report: Callable[[str], None]) -> None:
        self.brokers, self.store, self.database, self.rng, self.report = brokers, store, database, Random(seed), report
        self.pipelines: list[Reader] = []
        self.replaced: list[Reader] = []

    def schedule(self, deadline: float) -> Iterator[Callable[[], None]]:
        """Each action occurs before any repeats, and at least once."""
        actions = [
            self.kill, self.kill_three, self.pause, self.restart, self.lose_disk, self.cut_store, self.move, self.rebalance, self.maintain,
            self.pause_pipeline, self.replace_pipeline, self.pause_connector, self.reconfigure, self.rotate_credentials,
        ]
        yield from self.rng.sample(actions, len(actions))
        while time.monotonic() < deadline:
            yield from takewhile(lambda _: time.monotonic() < deadline, self.rng.sample(actions, len(actions)))

    def upgrade(self, node: int) -> None:
        self._run("cluster", "wait-safe", node)
        self.report(f"upgrade broker {node}")
        self.brokers.upgraded.add(node)
        self.brokers.restart(node)

    def kill(self) -> None:
        self._crash(self._target("kill"))

    def kill_three(self) -> None:
        self.report("kill a majority of the brokers")
        self._crash(*(node for node in self.brokers.nodes if node not in LONG_LIVED))

    def pause(self) -> None:
        node = self.rng.choice(self.brokers.nodes)
        self.report(f"pause broker {node}")
        self.brokers.pause(node)
        self._hold()
        self.brokers.resume(node)

    def restart(self) -> None:
        self.brokers.restart(self._target("restart"))

    def lose_disk(self) -> None:
        node = self._target("erase the disk of")
        self._run("cluster", "wait-safe", node)
        self.brokers.kill(node)
        shutil.rmtree(self.brokers.servers[node].data_dir)
        self.brokers.start(node)
        retry(self.brokers.servers[node].get, "/readyz?in-sync")

    def cut_store(self) -> None:
        self.report("cut off the store")
        self.store.is_refusing = True
        self.store.cut()
        self._hold()
        self.store.restore()
        self.remove_kept_logs()

    def remove_kept_logs(self) -> None:
        """Removes the tiered logs that were replaced during an outage of the store. `Logs` fails the run for any other cause."""
        for server in self.brokers.servers.values():
            listed = run_leat("strays", "list", "--json", "--data-dir", server.data_dir).stdout
            for stray in map(json.loads, listed.splitlines()):
                if stray["stays"]:
                    self.report(f"remove {stray['folder']} from {server.data_dir.name}")
                    run_leat("strays", "remove", stray["folder"], "--data-dir", server.data_dir)

    def move(self) -> None:
        topics = dict.fromkeys(("events", "relayed", "__consumer_offsets", "__transaction_state", self.rng.choice(self.pipelines).topic), LANES)
        topic, partitions = self.rng.choice([*topics.items(), ("compacted", 1), ("tiered", 1)])
        racks = len(self.brokers.racks)
        replicas = [str(self.rng.choice(self.brokers.nodes[rack::racks])) for rack in self.rng.sample(range(racks), racks)]
        self._run("cluster", "move", topic, "--partition", self.rng.randrange(partitions), "--replicas", ",".join(replicas), "--execute")
        self._run("cluster", "unpin", topic, "--execute")

    def rebalance(self) -> None:
        self._run("cluster", "balance", "on", "--execute", "--no-wait")
        self._run("cluster", "elect-leaders", "--execute")

    def maintain(self) -> None:
        node = self.rng.choice(self.brokers.nodes)
        for verb in ("start", "end"):
            self._run("cluster", "maintenance", verb, node, "--execute")

    def pause_pipeline(self) -> None:
        self._suspend(self.rng.choice(self.pipelines).topic)

    def pause_connector(self) -> None:
        self._suspend(f"CONNECTOR {self.rng.choice(CONNECTORS)}")

    def replace_pipeline(self) -> None:
        """Once for each, since a pipeline keeps its earlier plans, up to a limit that is fixed."""
        if not (remaining := [it for it in self.pipelines if it not in self.replaced]):
            return
        self.replaced.append(pipeline := self.rng.choice(remaining))
        self.report(f"replace {pipeline.topic}")
        retry(self.brokers.sql, f"CREATE OR REPLACE {pipeline.statement.replace(CONDITION, f'lane < {self.rng.randrange(LANES, 1000)}')}")

    def reconfigure(self) -> None:
        self._run("topic", "alter", self.rng.choice(("events", "relayed", "compacted")), f"-csegment.bytes={self.rng.randrange(4096, 65_536)}")
        self._run("config", "broker", "--config", f"leat.remote.chunk.bytes={self.rng.randrange(16_384, 262_144)}")

    def rotate_credentials(self) -> None:
        self.report("rotate the brokers' certificate and the database's password")
        self.brokers.renew_certificate()
        password = self.rng.randbytes(8).hex()
        self.database.execute(f"ALTER ROLE leat PASSWORD '{password}'")
        retry(self.brokers.sql, f"ALTER CONNECTION shop SET ('password'='{password}')", "admin")

    def _target(self, verb: str) -> int:
        node = self.rng.choice([node for node in self.brokers.nodes if node not in LONG_LIVED])
        self.report(f"{verb} broker {node}")
        return node

    def _crash(self, *nodes: int) -> None:
        self.brokers.kill(*nodes)
        self._hold()
        self.brokers.start(*nodes)

    def _suspend(self, name: str) -> None:
        self.report(f"pause and resume {name}")
        retry(self.brokers.sql, f"PAUSE {name}", "admin")
        self._hold()
        retry(self.brokers.sql, f"RESUME {name}", "admin")

    def _hold(self) -> None:
        """Faults end both before and after the brokers' timeouts."""
        time.sleep(self.rng.choice((1, 4, 10, 20)))

    def _run(self, *words: object) -> None:
        self.report(" ".join(map(str, ("leat", *words))))
        retry(self.brokers.command, *words)
