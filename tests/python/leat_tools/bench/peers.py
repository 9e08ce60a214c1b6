"""Benchmarks Apache Kafka and Leat in interleaved rounds with the same clients: one node, three
nodes, and windows in Leat, Kafka Streams and Flink SQL. Prints the main figures, and after a full
run all of them. docs/benchmarking.md describes the method."""

import argparse
import dataclasses
import json
import os
import shutil
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from ..workspace import release_dir
from . import clients, leat_peer, replicas, report, windows
from .clusters import KafkaCluster, LeatCluster
from .floor import Floor
from .kafka import KafkaPeer
from .leat_peer import LeatPeer
from .machine import cache_dir, describe, log_progress, memory_held
from .rdkafka import RdKafka
from .session import PARTITIONS, Session, Sizes
from .steal import with_steal


def arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="one small round, about ten minutes after the build")
    parser.add_argument("--rounds", type=int, help="rounds, each with both brokers (3; quick: 1)")
    parser.add_argument("--only", choices=("kafka", "leat"), action="append", help="measure one broker; results of the other are kept")
    parser.add_argument("--dir", type=Path, help="directory for data and logs (default: in the cache)")
    parser.add_argument("--no-fill", action="store_true", help="do not hold most of the memory meanwhile")
    parser.add_argument("--no-build", action="store_true", help="use the existing binaries")
    parser.add_argument("--bench", type=Path, help="the binary with the load generator, if not leat (`load` is one)")
    parser.add_argument("--report", action="store_true", help="only print the table from the stored results")
    return parser.parse_args()


def main():
    args = arguments()
    kept = cache_dir() / "results.json"
    if args.report:
        print(report.details(json.loads(kept.read_text())))
        return
    sizes = Sizes.quick() if args.quick else Sizes()
    root = args.dir or cache_dir() / "run"
    shutil.rmtree(root, ignore_errors=True)
    root.mkdir(parents=True)

    if not args.no_build:
        leat_peer.build()
    bench = [args.bench] if args.bench else [release_dir() / "leat", "bench"]
    wanted = args.only or ["kafka", "leat"]
    brokers = [make(root) for key, make in (("kafka", KafkaPeer), ("leat", LeatPeer)) if key in wanted]
    rdkafka, floor = RdKafka(), Floor(root)

    results = json.loads(kept.read_text()) if args.only and kept.exists() else {"versions": {}}
    results.update(machine=describe(), time=time.time(), quick=args.quick, rounds=args.rounds or (1 if args.quick else 3),
                   sizes=dataclasses.asdict(sizes), floor={})
    if "kafka" in wanted:
        results |= {"streams": {}, "flink": {}}
    for broker in brokers:
        results[broker.key] = {}
        results["versions"][broker.key] = broker.version
    sessions = [Session(broker, rdkafka, bench, sizes, results) for broker in brokers]
    save = lambda: kept.write_text(json.dumps(results, indent=1))

    holding = ExitStack()
    if not args.no_fill:
        holding.enter_context(memory_held())
    try:
        for turn in range(1, results["rounds"] + 1):
            measure_floor(floor, sizes, results["floor"])
            for session in sessions:
                log_progress(f"round {turn}: {session.broker.name}")
                session.start(turn)
                session.load(turn)
                save()
            if "leat" in wanted:
                results["leat"].setdefault("clients", []).append(clients.measure(root, sizes.turns))
            measure_replicas(wanted, sizes, results)
            measure_windows(wanted, sizes, results)
            save()
        for session in sessions:
            session.killed()
            if sizes.partitions:
                session.many()
            save()
    finally:
        save()
        holding.close()
        shutil.rmtree(root, ignore_errors=True)
    print(report.headline(results))
    if not args.quick:
        print(report.details(results))
    log_progress(f"all figures are in {kept}")


def measure_replicas(wanted: list[str], sizes: Sizes, results: dict) -> None:
    for who, kind in (("kafka", KafkaCluster), ("leat", LeatCluster)):
        if who in wanted:
            found = replicas.synced(kind, sizes.replicated)
            log_progress(f"three nodes of {kind.name}: {found}")
            results[who].setdefault("replicas", []).append(found)
    if "leat" in wanted:
        floor = replicas.floor(sizes.replicated, found["syncs a GB and node"])
        results["floor"].setdefault("replicas", []).append({"CPU s/GB": floor})


def measure_windows(wanted: list[str], sizes: Sizes, results: dict) -> None:
    engines = [("leat", windows.BASE)] if "leat" in wanted else []
    engines += [("streams", "streams"), ("flink", "flink")] if "kafka" in wanted else []
    for engine, measurement in engines:
        results.setdefault(engine, {}).setdefault("windows", []).append(windows.measured(measurement, sizes))


def measure_floor(floor, sizes, results):
    keep = lambda name, figures: results.setdefault(name, []).append(figures)
    # Writes to new files, as a broker does, and then overwrites the same files.
    floor.clear()
    keep("receive", floor.receive(sizes.load, PARTITIONS))
    keep("receive_again", floor.receive(sizes.load, PARTITIONS))
    keep("receive_sync", floor.receive_sync(sizes.synced, PARTITIONS))
    keep("send", floor.send(sizes.load))
    os.sync()
    for name, synced in (("latency_crate", False), ("latency_sync_crate", True)):
        keep(name, with_steal(partial(floor.relay, 1000 * sizes.latency_s, synced)))
    keep("sync", with_steal(partial(floor.sync, 5000)))
    log_progress(f"floor: {({name: {k: v for k, v in runs[-1].items() if k != 'what'} for name, runs in results.items()})}")
