"""Dispatches `python -m leat_tools SUBCOMMAND` to the `main` function of a module."""

import importlib
import os
import signal
import sys
from pathlib import Path

from .cache import Unavailable

# Name: module, description.
SUBCOMMANDS = {
    "compat": ("compat.runner", "run third-party clients against a broker"),
    "registry": ("compat.registry", "run third-party schema registry clients against an open and a secured broker"),
    "postgres-clients": ("postgres_clients.launcher", "run the same tests of PostgreSQL's clients on Leat and PostgreSQL"),
    "soak": ("compat.soak", "soak-test consumer groups while members and the broker are killed"),
    "apache-kafka": ("apache_kafka", "start or stop a single-node Apache Kafka"),
    "dump-segments": ("compat.dump_segments", "verify segments with Kafka's DumpLogSegments"),
    "acls": ("compat.acls", "compare ACL decisions with Apache Kafka's"),
    "differential": ("differential", "compare groups and transactions with Apache Kafka's"),
    "batch": ("batch.launcher", "compare SQL results with DuckDB's"),
    "graphs": ("graphs.launcher", "compare the results of random query graphs with DuckDB's"),
    "patterns": ("patterns.runner", "compare random MATCH_RECOGNIZE queries with a backtracking matcher, or with Flink"),
    "isolation": ("isolation.launcher", "run ordinary and careless SQL on five small brokers, with faults"),
    "queries": ("queries.launcher", "compare batch queries over loaded files with DuckDB's"),
    "postgresql": ("postgresql.launcher", "compare random expressions in the postgresql dialect with PostgreSQL's"),
    "evolution": ("evolution.launcher", "compare SQL over chains of compatible schemas with reference decoders"),
    "round-trip": ("round_trip.launcher", "send random typed rows from Parquet through each registry format, and back"),
    "debezium": ("debezium.launcher", "compare tables over Debezium's topics with their PostgreSQL database"),
    "connectors": ("connectors.launcher", "test the connectors with PostgreSQL and RabbitMQ"),
    "engines": ("engines.runner", "compare SQL results with those of Flink SQL and Kafka Streams"),
    "expressions": ("engines.expressions", "evaluate the SQL expression cases with Flink SQL"),
    "python-page": ("python_page", "run the code of docs/python.md"),
    "openapi": ("openapi.runner", "test the HTTP API against its OpenAPI document with schemathesis"),
    "console": ("console", "lint the web console, and test it in headless Chromium"),
    "deployment": ("deployment.launcher", "validate the Helm chart and the Compose file, and run them in namespaces"),
    "tiering": ("tiering.launcher", "restore a large tiered topic after the loss of every disk, and compare it"),
    "endurance": ("endurance.launcher", "run all features on five secured brokers for hours, with an upgrade and faults"),
    "cluster-check": ("cluster_check", "test the cluster rig: five brokers in racks, with faults"),
    "sim": ("simulation", "trace one simulation seed, or search for a failing one"),
    "release": ("releases", "archive the data of a release, or test an upgrade from it"),
    "release-sql": ("released_sql", "extract the SQL of a release's documentation into tests/released"),
    "semver": ("semver", "check the public crates against the APIs of all releases"),
    "bench-page": ("bench.page.runner", "measure and write every figure of bench/README.md"),
    "bench-peers": ("bench.peers", "a longer comparison with Apache Kafka, with librdkafka and the floor"),
    "bench-contention": ("bench.contention", "latency of a light load beside a saturating client"),
    "bench-groups": ("bench.groups", "consumer groups, fetch sessions and compaction"),
    "bench-http": ("bench.http_records", "producing and consuming over HTTP, against the command line"),
    "bench-large-log": ("bench.large_log", "a log that is larger than memory"),
    "bench-members": ("bench.members", "members of Kafka 4's group protocols"),
    "bench-sql": ("bench.sql", "windows, compared with Kafka Streams and Flink SQL"),
    "bench-sql-formats": ("bench.sql_formats", "one window over JSON, Avro and Protobuf"),
    "bench-sql-live": ("bench.sql_live", "latency, state and failover of running pipelines"),
    "bench-nexmark": ("bench.nexmark.runner", "check or measure Nexmark's queries beside Flink SQL"),
    "bench-patterns": ("bench.nexmark.patterns", "check or measure three MATCH_RECOGNIZE queries beside Flink SQL"),
    "bench-queries": ("queries.launcher", "the CPU time of batch queries beside DuckDB's"),
    "bench-load": ("queries.launcher", "the time to load CSV, JSON Lines and Parquet beside DuckDB's"),
    "bench-tpch": ("queries.launcher", "the CPU time of TPC-H's queries over JSON beside DuckDB's"),
    "pgbench": ("postgresql.launcher", "prepared lookups by key per CPU second, beside PostgreSQL's"),
    "bench-connectors": ("connectors.launcher", "the PostgreSQL connectors beside Debezium's, and a large snapshot"),
    "bench-cluster": ("bench.cluster", "three-node clusters"),
    "bench-compare": ("bench.compare", "several builds or brokers, interleaved"),
    "bench-tiering": ("tiering.speed", "replays from MinIO, and produce latency beside them"),
    "bench-restarts": ("bench.restarts", "a restart with many partitions"),
    "bench-scaling": ("bench.scaling", "many partitions and connections"),
}


def main() -> int:
    name = sys.argv[1] if len(sys.argv) > 1 else "--help"
    if name not in SUBCOMMANDS:
        is_help = name in ("-h", "--help")
        lines = [f"  {name:18}{description}" for name, (_, description) in SUBCOMMANDS.items()]
        print("usage: python -m leat_tools SUBCOMMAND [--help]", *lines, sep="\n", file=sys.stdout if is_help else sys.stderr)
        return 0 if is_help else 2
    sys.argv[:2] = [f"leat_tools {name}"]
    # Child interpreters in virtual environments import this package too.
    os.environ["PYTHONPATH"] = str(Path(__file__).resolve().parents[1])
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    # Unwind on a signal, so that `finally` blocks stop the child processes.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    try:
        return importlib.import_module(f"leat_tools.{SUBCOMMANDS[name][0]}").main() or 0
    except Unavailable as error:
        print(error, file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main())
