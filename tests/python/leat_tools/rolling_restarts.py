"""Runs three instances of the client's example service, and restarts them in turn with SIGTERM while
records arrive and brokers are killed. Their files must then have every record."""

import argparse
import itertools
import random
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from . import apache_kafka
from .cluster import Cluster
from .leat import require_binary, run_leat
from .ports import free_port
from .seed import choose_seed
from .wait import TIMEOUT_S, wait_until
from .workspace import target_dir

PROTOCOLS = {
    "eager": "group.protocol=classic",
    "cooperative": "partition.assignment.strategy=cooperative-sticky",
    "consumer": "group.protocol=consumer",
}
INSTANCES = 3
RESTARTS_PER_KILL = 5

# The bootstrap servers, and a function that kills a broker and starts it again.
Brokers = tuple[str, Callable[[], None]]


@contextmanager
def leat_brokers(directory: Path) -> Iterator[Brokers]:
    with Cluster(directory) as cluster:
        nodes = itertools.cycle(cluster.nodes)

        def crash() -> None:
            node = next(nodes)
            cluster.kill(node)
            time.sleep(2)
            cluster.start(node)

        yield cluster.bootstrap, crash


@contextmanager
def kafka_broker(directory: Path) -> Iterator[Brokers]:
    port, settings = free_port(), ["offsets.topic.num.partitions=1"]

    def crash() -> None:
        apache_kafka.stop(directory, kill=True)
        apache_kafka.start(directory, settings, port)

    try:
        yield apache_kafka.start(directory, settings, port), crash
    finally:
        apache_kafka.stop(directory, kill=True)


class Instance:
    def __init__(self, example: Path, bootstrap: str, file: Path, setting: str) -> None:
        self.command, self.log = [str(example), bootstrap, str(file), setting], file.with_suffix(".log")
        self.start()

    def start(self) -> None:
        with self.log.open("w") as log:
            self.process = subprocess.Popen(self.command, stderr=log)

    def stop(self) -> None:
        wait_until(self.log.read_text, lambda: "partitions assigned" in self.log.read_text())
        assert self.process.poll() is None, self.log.read_text()
        self.process.terminate()
        assert self.process.wait(TIMEOUT_S) == 0, self.log.read_text()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def produce(bootstrap: str, stopped: threading.Event) -> int:
    """Writes the numbers from 0 on, about 200 a second. Returns how many were acknowledged."""
    command = [str(require_binary()), "produce", "orders", "-b", bootstrap, "--input", "keyed", "--key-delimiter", ":", "--timeout", "120"]
    count = 0
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as producer:
        assert producer.stdin
        while not stopped.wait(0.25):
            producer.stdin.writelines(f"{number}:{number}\n" for number in range(count, count + 50))
            producer.stdin.flush()
            count += 50
    assert producer.returncode == 0, "the producer failed"
    return count


def archived(directory: Path) -> list[int]:
    lines = (line for file in directory.glob("*.tsv") for line in file.read_text().split("\n")[:-1])
    return [int(line.split("\t")[2]) for line in lines]


def run(args: argparse.Namespace, protocol: str, rng: random.Random) -> None:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        bootstrap, crash = stack.enter_context((kafka_broker if args.kafka else leat_brokers)(directory / "brokers"))
        run_leat("topic", "create", "orders", "--partitions", 6, "-b", bootstrap)
        threads, stopped = stack.enter_context(ThreadPoolExecutor()), threading.Event()
        stack.callback(stopped.set)
        produced = threads.submit(produce, bootstrap, stopped)
        instances = [Instance(args.example, bootstrap, directory / f"{index}.tsv", PROTOCOLS[protocol]) for index in range(INSTANCES)]
        for instance in instances:
            stack.callback(instance.kill)
        crashes = [threads.submit(time.sleep, 0)]
        for restart, instance in zip(range(args.restarts), itertools.cycle(instances), strict=False):
            if restart % RESTARTS_PER_KILL == RESTARTS_PER_KILL - 2:
                crashes[-1].result()
                crashes.append(threads.submit(crash))
            time.sleep(rng.uniform(0, 4))
            instance.stop()
            instance.start()
        crashes[-1].result()
        stopped.set()
        expected = set(range(produced.result()))
        wait_until(lambda: f"{len(expected - set(archived(directory)))} records are missing", lambda: set(archived(directory)) == expected)
        for instance in instances:
            instance.stop()
        repeated = len(archived(directory)) - len(expected)
        print(f"{protocol}: {args.restarts} restarts, {len(crashes) - 1} broker kills, {len(expected)} records, none lost, {repeated} repeated", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--protocols", nargs="+", choices=PROTOCOLS, default=list(PROTOCOLS), help="default: all")
    parser.add_argument("--restarts", type=int, default=50, help="for each protocol; default: 50")
    parser.add_argument("--kafka", action="store_true", help="use one Apache Kafka broker instead of three of Leat")
    parser.add_argument("--example", type=Path, default=target_dir() / "debug/examples/service", help="the service's binary")
    parser.add_argument("--seed", type=int, help="of the pauses between restarts")
    args = parser.parse_args()
    rng = random.Random(choose_seed(args.seed))
    for protocol in args.protocols:
        run(args, protocol, rng)
