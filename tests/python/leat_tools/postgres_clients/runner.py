"""Runs the tests of PostgreSQL's clients against PostgreSQL, which validates them, against an open
broker, and against a secured cluster of three. No test knows which server it has."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from ..cache import compat_cache, require, virtualenv
from ..compat.clients import go, npm_install
from ..conda import install
from ..java import compile_classes, fetch_jars
from ..workspace import COMPAT
from .servers import SERVERS, Environment

TESTS = COMPAT / "postgres"
TIMEOUT_S = 180


def pytest(client: str, python: str = sys.executable) -> list[str]:
    return [python, "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider", str(TESTS / f"test_{client}.py")]


def tool(name: str) -> list[str]:
    """These are large, so they have their own environment."""
    return pytest(name, str(virtualenv("postgres-tools", TESTS / "tools-requirements.txt")))


def newest_psql() -> list[str]:
    return ["env", f"PSQL={install('postgresql', '18') / 'psql'}", *pytest("psql")]


def jdbc() -> list[str]:
    directory, pom = compat_cache() / "jdbc", TESTS / "pom.xml"
    return ["java", "-cp", compile_classes(directory / "classes", [TESTS / "Jdbc.java"], fetch_jars(directory, pom), pom), "Jdbc"]


def node_postgres() -> list[str]:
    require(node="nodejs", npm="npm")
    return ["node", str(npm_install("node-postgres") / "compat.js")]


# Each installs its client, and returns the command of its tests.
CLIENTS: dict[str, Callable[[], list[str]]] = {
    **{client: partial(pytest, client) for client in ("psql", "psycopg2", "psycopg", "asyncpg", "sqlalchemy")},
    "psql-18": newest_psql,
    "jdbc": jdbc,
    "pgx": lambda: [str(go("pgx", "pgx"))],
    "node-postgres": node_postgres,
    **{name: partial(tool, name) for name in ("duckdb", "postgres_fdw", "ibis", "polars", "dbt")},
}


def passes(name: str, command: list[str], server: Environment) -> bool:
    environment = {key: value for key, value in os.environ.items() if not key.startswith("PG")} | server
    started, failure = time.monotonic(), ""
    try:
        subprocess.check_output(command, env=environment, stdin=subprocess.DEVNULL, stderr=subprocess.STDOUT, timeout=TIMEOUT_S)
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        failure = f"\n{(error.output or b'').decode(errors='replace')}{error}"
    print(f"{'FAILED' if failure else 'ok':7}{name} ({time.monotonic() - started:.1f} s){failure}", flush=True)
    return not failure


def main() -> int:
    parser = argparse.ArgumentParser(prog="leat_tools postgres-clients", description=__doc__)
    parser.add_argument("--clients", nargs="+", choices=CLIENTS, default=list(CLIENTS))
    parser.add_argument("--servers", nargs="+", choices=SERVERS, default=list(SERVERS))
    args = parser.parse_args()
    require(psql="postgresql-client")
    commands, results = {client: CLIENTS[client]() for client in args.clients}, []
    for name in args.servers:
        with tempfile.TemporaryDirectory() as directory, SERVERS[name](Path(directory)) as server:
            results.append(passes(f"schema on {name}", ["psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-f", str(TESTS / "schema.sql")], server))
            if results[-1]:
                results += [passes(f"{client} on {name}", command, server) for client, command in commands.items()]
    return 0 if all(results) else 1


if __name__ == "__main__":
    # Unwind, so that the servers are stopped.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main())
