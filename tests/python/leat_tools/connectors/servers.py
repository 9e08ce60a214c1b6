"""PostgreSQL and RabbitMQ from conda-forge, in temporary directories. They listen only on loopback."""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pika
import psycopg

from ..conda import install
from ..ports import free_port
from ..process import Server
from ..wait import wait_until

PASSWORD = "pw-7c41e9d2"
# PostgreSQL refuses to run as root.
POSTGRES_USER = "nobody" if os.geteuid() == 0 else None


def create_certificates(directory: Path, user: str | None = None) -> None:
    """Writes `NAME.crt` and `NAME.key`: `server` for 127.0.0.1, its authority `ca`, and the unrelated `other`."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    leaf = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
    for name, flags in (("ca", ""), ("other", ""), ("server", leaf)):
        words = f"{request} -subj /CN={name} -keyout {name}.key -out {name}.crt {flags}".split()
        subprocess.run(words, cwd=directory, user=user, check=True, capture_output=True)


class Postgres:
    """A server with logical decoding. The superuser `postgres` is trusted; `leat`, also a superuser, and all
    other roles authenticate with SCRAM. `LEAT_TEST_POSTGRES` selects the version, such as 14 or 17.4.
    With `copy_of`, the server continues from a copy of that data directory, in its version."""

    def __init__(
        self, stack: ExitStack, settings: Mapping[str, object] | None = None, standby_of: "Postgres | None" = None, copy_of: Path | None = None,
    ) -> None:
        release = (copy_of / "PG_VERSION").read_text().strip() if copy_of else os.environ.get("LEAT_TEST_POSTGRES") or "18"
        self.version = int(release.split(".")[0])
        self.bin, self.port = install("postgresql", release), free_port()
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="leat-postgres-", dir="/tmp")))
        self.data, self.log = self.directory / "data", self.directory / "log"
        if POSTGRES_USER:
            shutil.chown(self.directory, POSTGRES_USER)
        if standby_of:
            self.run("pg_basebackup", "-D", self.data, "-d", standby_of.dsn(), "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
        elif copy_of:
            shutil.copytree(copy_of, self.data).chmod(0o700)
            if POSTGRES_USER:
                subprocess.run(["chown", "-R", POSTGRES_USER, self.data], check=True)
        else:
            self.run("initdb", "-D", self.data, "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C")
            methods = {"postgres": "trust", "all": "scram-sha-256"}
            rules = [f"host {database} {user} 127.0.0.1/32 {method}\n" for user, method in methods.items() for database in ("all", "replication")]
            (self.data / "pg_hba.conf").write_text("".join(rules))
        defaults = {"port": self.port, "listen_addresses": "127.0.0.1", "unix_socket_directories": "", "wal_level": "logical", "fsync": "off"}
        with open(self.data / "postgresql.conf", "a") as file:
            file.writelines(f"{key} = '{value}'\n" for key, value in {**defaults, "timezone": "UTC", **(settings or {})}.items())
        stack.callback(self.stop, "immediate")
        self.start()
        if not standby_of and not copy_of:
            Database(self).execute(f"CREATE ROLE leat LOGIN SUPERUSER PASSWORD '{PASSWORD}'")

    def run(self, program: str, *words: object) -> str:
        """Runs one of PostgreSQL's programs as the server's user."""
        argv = [str(word) for word in (self.bin / program, *words)]
        result = subprocess.run(argv, user=POSTGRES_USER, cwd=self.directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=900)
        assert result.returncode == 0, f"{argv}: {result.stderr}"
        return result.stdout

    def dsn(self, database: str = "postgres") -> str:
        return f"postgresql://postgres@127.0.0.1:{self.port}/{database}"

    def start(self) -> None:
        if not self._is_running():
            self.run("pg_ctl", "start", "-D", self.data, "-l", self.log)

    def stop(self, mode: str = "fast") -> None:
        """The mode `immediate` is a crash."""
        if self._is_running():
            self.run("pg_ctl", "stop", "-D", self.data, "--mode", mode)

    def promote(self) -> None:
        self.run("pg_ctl", "promote", "-D", self.data)

    def _is_running(self) -> bool:
        return (self.data / "postmaster.pid").exists()


class Database:
    def __init__(self, server: Postgres, name: str = "postgres") -> None:
        self.server, self.name = server, name

    def connect(self, autocommit: bool = True) -> psycopg.Connection:
        return psycopg.connect(self.server.dsn(self.name), autocommit=autocommit)

    def execute(self, text: str, parameters: Sequence[object] | None = None) -> list[tuple[Any, ...]]:
        """Runs statements on a new connection, and returns the rows of the first."""
        with self.connect() as connection:
            cursor = connection.execute(text.encode(), parameters)
            return cursor.fetchall() if cursor.description else []

    def wait_rows(self, query: str, expected: Sequence[tuple[Any, ...]]) -> None:
        wait_until(lambda: f"{query}: {self.execute(query)[:20]}, not {expected[:20]}", lambda: self.execute(query) == list(expected))

    def url(self, port: int | None = None) -> str:
        return f"postgresql://127.0.0.1:{port or self.server.port}/{self.name}"

    def options(self, port: int | None = None, username: str = "leat") -> str:
        """The options of a connection, for `WITH (...)`. `port` is that of a proxy."""
        return f"'url'='{self.url(port)}', 'username'='{username}', 'password'='{PASSWORD}'"

    def slots(self) -> list[str]:
        return [name for (name,) in self.execute("SELECT slot_name FROM pg_replication_slots WHERE database = current_database()")]

    def drop(self) -> None:
        self.server.start()
        statement = f"DROP DATABASE IF EXISTS {self.name} WITH (FORCE)"
        wait_until("its slots are inactive", lambda: not Database(self.server).execute(statement), retry_on=psycopg.errors.ObjectInUse)


class RabbitMq:
    """A node with the user `leat`. `LEAT_TEST_RABBITMQ` selects the version, such as 3.13."""

    def __init__(self, stack: ExitStack) -> None:
        release = os.environ.get("LEAT_TEST_RABBITMQ") or "4.2"
        self.bin, self.port, self.tls_port = install("rabbitmq-server", release), free_port(), free_port()
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="leat-rabbitmq-")))
        config, home = self.directory / "rabbitmq.conf", str(self.directory)
        create_certificates(self.directory)
        settings = {
            "listeners.tcp.1": f"127.0.0.1:{self.port}", "listeners.ssl.1": f"127.0.0.1:{self.tls_port}",
            "ssl_options.certfile": f"{home}/server.crt", "ssl_options.keyfile": f"{home}/server.key", "ssl_options.verify": "verify_none",
            "default_user": "leat", "default_pass": PASSWORD,
        }
        config.write_text("".join(f"{key} = {value}\n" for key, value in settings.items()))
        self.environment = {
            "PATH": f"{self.bin}:{os.environ['PATH']}", "HOME": home, "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_PORT": str(free_port()),
            "ERL_FLAGS": "-kernel inet_dist_use_interface {127,0,0,1}", "RABBITMQ_NODENAME": "rabbit@localhost",
            "RABBITMQ_MNESIA_BASE": home, "RABBITMQ_LOG_BASE": home, "RABBITMQ_CONFIG_FILE": str(config), "RABBITMQ_DIST_PORT": str(free_port()),
        }
        stack.callback(Server([self.bin / "epmd"], self.directory / "epmd.log", env=self.environment).stop, kill=True)
        self._server: Server | None = None
        stack.callback(self.kill)
        self.start()

    def start(self) -> None:
        if not self._server:
            server = self._server = Server([self.bin / "rabbitmq-server"], self.directory / "output", own_session=True, env=self.environment)

            def connect() -> pika.BlockingConnection:
                server.check()
                return self.connect()

            wait_until(server.output, connect, 300, retry_on=pika.exceptions.AMQPError).close()

    def kill(self) -> None:
        if self._server:
            with suppress(ProcessLookupError):
                os.killpg(self._server.pid, signal.SIGKILL)
            self._server.process.wait()
            self._server = None

    def url(self, port: int | None = None) -> str:
        return f"amqp://leat:{PASSWORD}@127.0.0.1:{port or self.port}/%2F"

    def connect(self) -> pika.BlockingConnection:
        return pika.BlockingConnection(pika.URLParameters(f"{self.url()}?heartbeat=0"))
