"""Runs a node of Apache Kafka from Maven Central on loopback, as the reference for tests.
`start` prints bootstrap=HOST:PORT once the broker serves, and leaves it running until `stop`."""

import argparse
import os
import signal
import socket
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from .cache import run_quietly
from .java import kafka_classpath
from .ports import free_port
from .wait import Timeout, wait_until

API_VERSIONS_V0 = bytes.fromhex("0000000a 0012 0000 00000001 ffff")
PROPERTIES = """\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
controller.listener.names=CONTROLLER
log.dirs={directory}/data
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
group.min.session.timeout.ms=100
"""


def running_pid(directory: Path) -> int | None:
    """The pid file is trusted only while that process's command line names this directory."""
    with suppress(OSError, ValueError):
        pid = int((directory / "pid").read_text())
        if bytes(directory.resolve() / "server.properties") in Path(f"/proc/{pid}/cmdline").read_bytes():
            return pid
    return None


def _serves(port: int) -> bool:
    """The broker listens before it serves, so this waits for a response to ApiVersions."""
    with suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=2) as connection:
        connection.sendall(API_VERSIONS_V0)
        return bool(connection.recv(4))
    return False


def start(
    directory: Path, settings: Sequence[str] = (), port: int | None = None, version: str | None = None, cluster_id: str | None = None,
) -> str:
    """Returns the bootstrap address. Each setting is KEY=VALUE. Nodes with one `cluster_id` can form a cluster."""
    classpath = kafka_classpath(kafka_version=version)
    directory = directory.resolve()
    directory.mkdir(parents=True, exist_ok=True)
    if running_pid(directory):
        raise SystemExit(f"a broker is already running in {directory}")
    port = port or free_port()
    properties = directory / "server.properties"
    defaults = PROPERTIES.format(port=port, controller=free_port(), directory=directory)
    properties.write_text(defaults + "".join(f"{setting}\n" for setting in settings))
    if not (directory / "data/meta.properties").exists():
        tool = ["java", "-Xmx256M", "-cp", classpath, "kafka.tools.StorageTool"]
        cluster_id = cluster_id or subprocess.check_output([*tool, "random-uuid"], text=True).strip()
        run_quietly(*tool, "format", "-t", cluster_id, "-c", properties)
    log = directory / "server.log"
    with open(log, "w") as output:
        # A separate session lets the broker outlive this process.
        process = subprocess.Popen(
            ["java", "-Xmx512M", "-Xms128M", "-XX:+UseSerialGC", "-cp", classpath, "kafka.Kafka", properties],
            stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
    (directory / "pid").write_text(f"{process.pid}\n")
    with suppress(Timeout):
        wait_until("Apache Kafka serves", lambda: process.poll() is not None or _serves(port), interval_s=0.1)
        if process.returncode is None:
            return f"127.0.0.1:{port}"
    stop(directory)
    raise SystemExit("\n".join(["Apache Kafka did not start:", *log.read_text().splitlines()[-20:]]))


def stop(directory: Path, kill: bool = False) -> None:
    if pid := running_pid(directory):
        os.kill(pid, signal.SIGKILL if kill else signal.SIGTERM)
        try:
            wait_until("Apache Kafka has stopped", lambda: not running_pid(directory), 20, interval_s=0.1)
        except Timeout:
            os.kill(pid, signal.SIGKILL)
    (directory / "pid").unlink(missing_ok=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=("start", "stop"), help="whether to start or stop the broker")
    parser.add_argument("--dir", type=Path, required=True, help="holds the configuration, data and log")
    parser.add_argument("--port", type=int, help="default: a free one")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a broker config; repeatable")
    parser.add_argument("--kill", action="store_true", help="stop with SIGKILL")
    args = parser.parse_args()
    if args.action == "start":
        print(f"bootstrap={start(args.dir, args.set, args.port)}")
    else:
        stop(args.dir, args.kill)
