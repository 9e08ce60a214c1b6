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
    "rolling-restarts": ("rolling_restarts", "restart instances of the client's example service while brokers are killed"),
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
    "iceberg": ("iceberg.launcher", "test the Iceberg sink with pyiceberg, DuckDB, Spark, MinIO and a REST catalog"),
    "engines": ("engines.runner", "compare SQL results with those of Flink SQL and Kafka Streams"),
    "expressions": ("engines.expressions", "evaluate the SQL expression cases with Flink SQL"),
    "python-page": ("python_page", "run the code of docs/guides/python.md"),
    "site": ("manual_site", "build the manual as a searchable site with mdBook, and check its links"),
    "openapi": ("openapi.runner", "test the HTTP API against its OpenAPI document with schemathesis"),
    "console": ("console", "lint the web console, and test it in headless Chromium"),
    "deployment": ("deployment.launcher", "validate the Helm chart and the Compose file, and run them in namespaces"),
    "tiering": ("tiering.launcher", "restore a large tiered topic after the loss of every disk, and compare it"),
    "endurance": ("endurance.launcher", "run all features on five secured brokers for hours, with an upgrade and faults"),
    "cluster-check": ("cluster_check", "test the cluster rig: five brokers in racks, with faults"),
    "sim": ("simulation", "trace one simulation seed, or search for a failing one"),
    "release": ("releases", "build a release, archive its data, or test an upgrade from it"),
    "release-sql": ("released_sql", "extract the SQL of a release's documentation into tests/released"),
    "semver": ("semver", "check the public crates against the APIs of all releases"),
    "bench-page": ("bench.runner", "measure and write every figure of bench/README.md"),
    "bench-nexmark": ("bench.nexmark.check", "compare the results of Nexmark's queries with Flink SQL's"),
    "bench-patterns": ("bench.nexmark.patterns", "compare the results of three MATCH_RECOGNIZE queries with Flink SQL's"),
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
