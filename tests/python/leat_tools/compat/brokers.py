"""The brokers that clients run against: one broker, optionally secured, or a cluster of three."""

import itertools
import os
import re
import secrets
import subprocess
import threading
from pathlib import Path

from ..leat import Leat, require_binary, set_flags
from ..process import broker_environment

# Short sessions let groups detect dead members quickly. Each new coordinator restarts all sessions,
# so a killed member would never expire if a session outlasted the time between broker kills.
SETTINGS = {
    # The sample records are years old, so retention would delete them from the scratch topics.
    "log.retention.check.interval.ms": 86_400_000,
    "group.initial.rebalance.delay.ms": 0,
    "group.streams.session.timeout.ms": 6000,
    "group.streams.heartbeat.interval.ms": 1000,
    "group.consumer.session.timeout.ms": 6000,
    "group.consumer.heartbeat.interval.ms": 1000,
}
TOPIC_ACL = "--topic compat-* --allow read,write,create,delete,alter,describe-configs,alter-configs"
TRANSACTION_ACL = "--transactional-id compat-* --allow write"
# The minimum that the programs need. The operator also alters the cluster and reads the offsets topic.
ACLS = {
    "compat": [
        TOPIC_ACL,
        "--group compat-* --group connect-compat-* --group unused --allow read,delete,alter-configs",
        TRANSACTION_ACL,
        "--cluster --allow describe,describe-configs",
    ],
    "operator": [
        TOPIC_ACL,
        "--topic __consumer_offsets --allow read",
        "--group compat-* --group console-consumer-* --group unused --allow read,delete",
        TRANSACTION_ACL,
        "--cluster --allow describe,describe-configs,alter,alter-configs,cluster-action",
    ],
}


def leat(*arguments: object) -> str:
    """Runs a `leat` command and returns its output."""
    log = {"LEAT_LOG": os.environ["LEAT_LOG"]} if "LEAT_LOG" in os.environ else {}
    command = [str(word) for word in (require_binary(), *arguments)]
    result = subprocess.run(command, env=broker_environment() | log, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if result.returncode != 0:
        raise RuntimeError(f"{' '.join(command)} failed:\n{result.stderr}")
    return result.stdout


def start_broker(data_dir: Path, work_dir: Path, secure: bool) -> Leat:
    flags = ["--secure"] if secure else []
    return Leat(data_dir, settings=SETTINGS, flags=flags, log=work_dir / "broker.log", log_level=os.environ.get("LEAT_LOG")).wait_ready()


def add_users(data_dir: Path, work_dir: Path) -> dict[str, str]:
    """Creates the users of a secured broker. Returns the variables that pass them to the programs."""
    generated = Path(f"{data_dir}-secure")
    admin = ("--command-config", generated / "client.properties")
    password = secrets.token_hex(16)
    (work_dir / "password").write_text(f"{password}\n")
    librdkafka = (generated / "librdkafka.conf").read_text()
    for key, value in (("username", "compat"), ("password", password)):
        librdkafka = re.sub(rf"(?m)^sasl\.{key}=.*", f"sasl.{key}={value}", librdkafka)
    (work_dir / "librdkafka.conf").write_text(librdkafka)
    leat("user", "add", "compat", "--password-file", work_dir / "password", "--write", work_dir / "compat.properties", *admin)
    leat("user", "add", "operator", "--write", work_dir / "operator.properties", *admin)
    for user, acls in ACLS.items():
        for acl in acls:
            leat("acl", "add", user, *acl.split(), *admin)
    return {
        "COMPAT_USER": "compat",
        "COMPAT_PASSWORD": password,
        "COMPAT_CA": str(generated / "ca.pem"),
        "COMPAT_CONFIG": str(work_dir / "compat.properties"),
        "COMPAT_OPERATOR": str(work_dir / "operator.properties"),
        "COMPAT_LIBRDKAFKA": str(work_dir / "librdkafka.conf"),
    }


def start_cluster(directory: Path) -> str:
    """Returns the bootstrap addresses."""
    return leat("cluster", "up", "--dir", directory, *set_flags(SETTINGS)).partition("bootstrap=")[2].split()[0]


def stop_cluster(directory: Path) -> None:
    subprocess.run([require_binary(), "cluster", "down", "--dir", directory], env=broker_environment(), capture_output=True)


class BrokerKiller(threading.Thread):
    """Kills the brokers of a cluster in turn, and restarts each after a second."""

    def __init__(self, directory: Path, interval_s: int) -> None:
        super().__init__()
        self.directory, self.interval_s = directory, interval_s
        self.restarts = 0
        self.error: RuntimeError | None = None
        self._stopping = threading.Event()

    def run(self) -> None:
        for node in itertools.cycle((1, 2, 3)):
            if self._stopping.wait(self.interval_s) or not self._kill(node):
                return
            self._stopping.wait(1)
            try:
                leat("cluster", "up", "--dir", self.directory)
            except RuntimeError as error:
                self.error = error
                return
            self.restarts += 1

    def _kill(self, node: int) -> bool:
        """Retries, because a broker that is blocked on its disk exits late."""
        while True:
            try:
                leat("cluster", "kill", node, "--dir", self.directory)
                return True
            except RuntimeError:
                if self._stopping.wait(1):
                    return False

    def stop(self) -> None:
        """Waits for a pending restart."""
        self._stopping.set()
        self.join()
