"""Measures the cost of consumer groups, fetch sessions and compaction in Leat and Apache Kafka, and
prints one line per figure. Needs Java, Maven, and release builds of `leat` and `groups`."""

import argparse
import json
import os
import random
import re
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from .. import apache_kafka
from ..leat import Leat
from ..ports import free_address
from ..workspace import leat_binary, release_dir

LEAT, GROUPS = leat_binary(), release_dir() / "groups"
# One partition of committed offsets, so that one coordinator has all the work.
COMMON = ["offsets.topic.num.partitions=1", "max.connections=20000"]
DURABLE = ["log.flush.interval.messages=1"]


class LeatTarget:
    name = "Leat"

    def __init__(self, directory: Path, settings: list[str]) -> None:
        self.directory = self.data = directory / "leat"
        self.settings, self.address = dict(setting.split("=", 1) for setting in COMMON + settings), free_address()
        self.start()

    def start(self) -> None:
        self.broker = Leat(self.data, listen=self.address, settings=self.settings, binary=LEAT).wait_ready()
        self.pid = self.broker.pid

    def stop(self, kill: bool = False) -> None:
        self.broker.stop(kill)


class KafkaTarget:
    name = "Kafka"

    def __init__(self, directory: Path, settings: list[str]) -> None:
        self.directory, self.settings = directory / "kafka", COMMON + settings
        self.data = self.directory / "data"
        self.start()

    def start(self) -> None:
        self.address = apache_kafka.start(self.directory, self.settings)
        self.pid = apache_kafka.running_pid(self.directory)

    def stop(self, kill: bool = False) -> None:
        apache_kafka.stop(self.directory, kill)


def measure(broker, figure, *words):
    command = [GROUPS, "--bootstrap-server", broker.address, "--broker-pid", str(broker.pid), *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True)
    output = done.stdout.strip() if done.returncode == 0 else f"failed: {done.stderr.strip()}"
    if figure:
        print(f"{figure} | {broker.name} | {output}", flush=True)


def topic(broker, name, partitions, *configs):
    words = [word for config in configs for word in ("--config", config)]
    subprocess.run([LEAT, "topic", "create", name, "--partitions", str(partitions), *words, "-b", broker.address], check=True,
                   stdout=subprocess.DEVNULL)


def run(kind, settings, what):
    with tempfile.TemporaryDirectory() as directory:
        broker = kind(Path(directory), settings)
        try:
            what(broker)
        finally:
            broker.stop()


def commits(figure):
    def what(broker):
        topic(broker, "topic", 1)
        for clients in (1, 64):
            measure(broker, f"commits, {figure}, {clients} clients", "commits", "topic", clients, 10)
    return what


def idle(broker):
    measure(broker, "a rebalance of 100 members", "rebalance", 100, 20)
    measure(broker, "1,000 groups of 10 members, idle", "idle", 1000, 10, 20)


def quick(broker):
    topic(broker, "wide", 1000)
    time.sleep(5)
    measure(broker, "an empty fetch in a session over 1,000 partitions", "session", "wide", 1000, 20_000)
    measure(broker, None, "fill", "wide", 1000, 1000)
    broker.stop(kill=True)
    broker.start()
    measure(broker, "kill -9 and start: from the first response until 1,000,000 offsets are loaded", "loaded", "wide", "fill-999")


LIMIT = "log.cleaner.io.max.bytes.per.second"
RATE, SLICE_S, PAIRS, KEYED = 1000, int(os.environ.get("SLICE", 2)), int(os.environ.get("PAIRS", 24)), int(os.environ.get("KEYED", 500_000))


def slice_of(broker):
    """Returns the p50 and p99 produce latency, in microseconds, during one slice of steady load."""
    command = [LEAT, "bench", "produce", "beside", "-b", broker.address, "--rate", str(RATE), "--records", str(RATE * SLICE_S),
               "--size", "100", "-X", "linger.ms=0", "--json"]
    found = json.loads(subprocess.check_output(command))["latency"]
    return found["p50_us"], found["p99_us"]


def passes(broker, name):
    log = broker.directory.with_suffix(".log").read_text()
    return [tuple(map(int, found)) for found in re.findall(rf"compacted partition={name}-0 .*?before=(\d+) .*?took_ms=(\d+)", log)]


def settle():
    """Waits for the disk to finish the work left by large writes and deletions."""
    os.sync()
    time.sleep(4)


def keyed(broker, name):
    """Creates a log with ten records per key, which is not compacted until `due` is called."""
    topic(broker, name, 1, "cleanup.policy=compact", "segment.bytes=67108864", "min.cleanable.dirty.ratio=0.01",
          "min.compaction.lag.ms=9000000000000000")
    measure(broker, None, "keyed", name, KEYED, KEYED // 10)
    settle()


def due(broker, name):
    subprocess.run([LEAT, "topic", "alter", name, "--config", "min.compaction.lag.ms=0", "-b", broker.address], check=True,
                   stdout=subprocess.DEVNULL)


def log_bytes(broker, name):
    def size(file):
        try:
            return file.stat().st_size
        except FileNotFoundError:
            return 0
    return sum(map(size, (broker.data / f"{name}-0").glob("*.log")))


def cpu_s(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def compacted(broker, name, before):
    """Waits until a log has been compacted. Returns its size, the time its files last changed, and
    the broker's CPU time at that point. Works for any broker."""
    size, changed, spent = before, time.monotonic(), cpu_s(broker.pid)
    while size == before or time.monotonic() - changed < 3:
        if (now := log_bytes(broker, name)) != size:
            size, changed, spent = now, time.monotonic(), cpu_s(broker.pid)
        time.sleep(0.01)
    return size, changed, spent


def compaction_alone(broker):
    for turn in range(4):
        name = f"alone-{turn}"
        keyed(broker, name)
        before, spent_before, started = log_bytes(broker, name), cpu_s(broker.pid), time.monotonic()
        due(broker, name)
        size, changed, spent = compacted(broker, name, before)
        if turn:  # The first turn warms up the JVM.
            took = changed - started
            print(f"compaction alone | {broker.name} | {before / took / 1e6:.0f} MB/s of log, {(spent - spent_before) / before * 1e9:.2f} CPU s/GB "
                  f"({before / 1e6:.0f} MB became {size / 1e6:.0f} in {took:.2f} s)", flush=True)


def compaction(broker):
    """Measures pairs of short slices of steady load, with and without a concurrent compaction. The
    order alternates, so that background noise affects both. Reports the median ratio and its
    confidence interval."""
    topic(broker, "beside", 1)
    slice_of(broker)
    pairs = []
    for turn in range(PAIRS):
        name = f"keyed-{turn}"
        keyed(broker, name)
        size = log_bytes(broker, name)
        alone = slice_of(broker) if turn % 2 else None
        due(broker, name)
        beside = slice_of(broker)
        compacted(broker, name, size)
        subprocess.run([LEAT, "topic", "delete", name, "-b", broker.address], check=True, stdout=subprocess.DEVNULL)
        settle()
        pairs.append((alone or slice_of(broker), beside))
    print_ratios(broker, pairs, "produce")


def throttled(rate):
    """Like `compaction`, but compaction runs continuously and its rate limit changes between
    slices."""
    def what(broker):
        def at(bytes_per_second):
            subprocess.run([LEAT, "config", "broker", "--config", f"{LIMIT}={bytes_per_second}", "-b", broker.address], check=True,
                           stdout=subprocess.DEVNULL)
            # Gives every running pass time to pick up the new limit.
            time.sleep(0.4)
            return slice_of(broker)
        topic(broker, "beside", 1)
        # Twice as much data as all slices read and write at this rate.
        logs = [f"keyed-{n}" for n in range(1 + 2 * PAIRS * (SLICE_S + 1) * rate // (KEYED * 900))]
        for name in logs:
            topic(broker, name, 1, "cleanup.policy=compact", "segment.bytes=67108864", "min.cleanable.dirty.ratio=0.01")
            measure(broker, None, "keyed", name, KEYED, KEYED // 10)
        settle()
        slice_of(broker)
        pairs = []
        for turn in range(PAIRS):
            alone = at(1) if turn % 2 else None
            beside = at(rate)
            pairs.append((alone or at(1), beside))
        moved = sum(size for name in logs for size, _ in passes(broker, name))
        print(f"  {moved / 1e6:.0f} MB of log in passes that have ended", file=sys.stderr)
        assert not all(passes(broker, name) for name in logs), "compaction had nothing left to do"
        print_ratios(broker, pairs, f"at {rate / 1e6:.0f} MB/s read and written: produce")
    return what


def print_ratios(broker, pairs, what):
    """Prints the median ratio within the pairs, for p50 and p99."""
    for at, which in ((0, "p50"), (1, "p99")):
        ratios = [beside[at] / alone[at] for alone, beside in pairs]
        drawn = sorted(statistics.median(random.choices(ratios, k=len(ratios))) for _ in range(10_000))
        print(f"compaction | {broker.name} | {what} {which} beside it / alone: median of {len(ratios)} pairs {statistics.median(ratios):.2f}, "
              f"95 % within {drawn[250]:.2f} to {drawn[9750]:.2f}; alone {statistics.median(a[at] for a, _ in pairs):.0f} us",
              flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("figures", nargs="*", metavar="FIGURE", help="groups, compaction or compaction=BYTES (default: the first two)")
    only = parser.parse_args().figures
    if not only or "groups" in only:
        for kind in (KafkaTarget, LeatTarget):
            run(kind, DURABLE + ["group.initial.rebalance.delay.ms=0"], commits("synced"))
            if kind is KafkaTarget:
                run(kind, ["group.initial.rebalance.delay.ms=0"], commits("page cache"))
            # All members of a new group arrive within the delay, so none has to rejoin.
            run(kind, ["group.initial.rebalance.delay.ms=3000"], idle)
            run(kind, ["group.initial.rebalance.delay.ms=0"], quick)
    for word in only or ["compaction"]:
        # `compaction=BYTES` throttles Leat's compaction to that many bytes per second.
        figure, _, rate = word.partition("=")
        if figure == "compaction" and rate:
            run(LeatTarget, ["log.cleaner.backoff.ms=500", f"{LIMIT}=1"], throttled(int(rate)))
        elif figure == "compaction":
            for what in (compaction_alone, compaction):
                for kind in (KafkaTarget, LeatTarget):
                    run(kind, ["log.cleaner.backoff.ms=100", *DURABLE], what)
