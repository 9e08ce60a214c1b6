"""A temporary PostgreSQL server on loopback with logical replication. initdb and postgres must be
on PATH."""

import os
import shutil
import signal
import subprocess

import psycopg2
from leat_tools.ports import free_port
from leat_tools.wait import wait_until
from psycopg2.extensions import connection
from stage import WAIT, Stage


class Postgres:
    def __init__(self, stage: Stage) -> None:
        data = stage.directory / "postgres"
        data.mkdir()
        # PostgreSQL does not run as root. Debian's package creates a user for it.
        user = "postgres" if os.geteuid() == 0 else None
        if user:
            stage.directory.chmod(0o711)
            shutil.chown(data, user)
        subprocess.run(["initdb", "-A", "trust", "-U", "postgres", "-D", data], user=user, cwd=data, stdout=subprocess.DEVNULL, check=True)
        self.port = free_port()
        # On SIGTERM it would wait for its clients, and a later SIGKILL would leak shared memory.
        stage.start("postgres", "postgres", "-D", data, "-h", "127.0.0.1", "-p", str(self.port), "-c", "unix_socket_directories=",
                    "-c", "wal_level=logical", user=user, ends_by=signal.SIGINT)
        wait_until("PostgreSQL serves", self._serves, WAIT)

    def _serves(self) -> bool:
        try:
            self.connect().close()
        except psycopg2.OperationalError:
            return False
        return True

    def address(self) -> str:
        return f"host=127.0.0.1 port={self.port} user=postgres"

    def connect(self) -> connection:
        """Connects in autocommit mode."""
        made = psycopg2.connect(self.address())
        made.autocommit = True
        return made
