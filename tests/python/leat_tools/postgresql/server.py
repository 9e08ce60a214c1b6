"""A PostgreSQL server in a temporary directory, which by default listens only on a socket there."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import psycopg

from ..cache import require

# The reference for the dialect. Later versions give some numeric results another scale.
VERSION = 15


@dataclass
class Result:
    column: str
    type: str
    text: str | None


@dataclass
class Signature:
    name: str
    parameters: list[str]
    is_aggregate: bool
    is_ordered_set: bool
    is_variadic: bool


class Postgres:
    def __init__(self, connection: psycopg.Connection) -> None:
        self.connection = connection
        self.types: dict[int, str] = dict(connection.execute("SELECT oid, typname FROM pg_type").fetchall())

    def execute(self, statement: str) -> None:
        self.connection.execute(statement.encode())

    def value(self, query: str) -> Result:
        result = self.connection.execute(query.encode()).pgresult
        assert result
        text = result.get_value(0, 0)
        return Result((result.fname(0) or b"").decode(), self.types[result.ftype(0)], None if text is None else text.decode())

    def signatures(self, names: list[str]) -> list[Signature]:
        """The overloads that PostgreSQL has for these names."""
        query = """SELECT proname, proargtypes::text, prokind = 'a', aggkind = 'o', provariadic <> 0
            FROM pg_proc LEFT JOIN pg_aggregate ON aggfnoid = oid
            WHERE upper(proname) = ANY (%s) AND prokind IN ('f', 'a') AND NOT proretset ORDER BY oid"""
        rows = self.connection.execute(query, [names]).fetchall()
        return [Signature(name, [self.types[int(oid)] for oid in oids.split()], *flags) for name, oids, *flags in rows]


@contextmanager
def start(port: int = 5432, options: str = "") -> Iterator[Postgres]:
    # Debian keeps the server's programs off PATH.
    os.environ["PATH"] = os.pathsep.join([f"/usr/lib/postgresql/{VERSION}/bin", os.environ["PATH"]])
    require(initdb=f"postgresql-{VERSION}")
    # PostgreSQL refuses to run as root, and another user may have no access to TMPDIR.
    user = "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        if user:
            shutil.chown(directory, user)

        def run(*command: str) -> None:
            # As a client of another server, it looks for certificates in its home directory.
            environment = os.environ | {"HOME": directory}
            subprocess.run([*command, "-D", Path(directory) / "data"], user=user, cwd=directory, env=environment, check=True, stdout=subprocess.DEVNULL)

        run("initdb", "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C", "--lc-ctype=C.UTF-8")
        defaults = f"-F -k {directory} -p {port} -c listen_addresses= -c timezone=UTC -c statement_timeout=5s"
        run("pg_ctl", "start", "-l", "/dev/null", "-o", f"{defaults} {options}")
        try:
            with psycopg.connect(host=directory, port=port, user="postgres", autocommit=True, prepare_threshold=None) as connection:
                yield Postgres(connection)
        finally:
            run("pg_ctl", "stop", "--mode=immediate")
