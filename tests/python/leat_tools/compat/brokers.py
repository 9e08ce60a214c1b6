"""The brokers that clients run against: one broker, optionally secured, or a cluster of three."""

import itertools
import os
import re
import secrets
import threading
from pathlib import Path

from ..cluster import Cluster
from ..leat import Leat, run_leat
from ..wait import wait_until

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


def start_broker(data_dir: Path, work_dir: Path, secure: bool) -> Leat:
    flags = ["--secure"] if secure else []
    return Leat(data_dir, settings=SETTINGS, flags=flags, log=work_dir / "broker.log", log_level=os.environ.get("LEAT_LOG"))


def add_users(data_dir: Path, work_dir: Path) -> dict[str, str]:
    """Creates the users of a secured broker. Returns the variables that pass them to the programs."""
    generated = Path(f"{data_dir}-secure")
    wait_until("the client configurations exist", lambda: all((generated / it).exists() for it in ("client.properties", "librdkafka.conf")))
    admin = ("--command-config", generated / "client.properties")
    password = secrets.token_hex(16)
    (work_dir / "password").write_text(f"{password}\n")
    librdkafka = (generated / "librdkafka.conf").read_text()
    for key, value in (("username", "compat"), ("password", password)):
        librdkafka = re.sub(rf"(?m)^sasl\.{key}=.*", f"sasl.{key}={value}", librdkafka)
    (work_dir / "librdkafka.conf").write_text(librdkafka)
    run_leat("user", "add", "compat", "--password-file", work_dir / "password", "--write", work_dir / "compat.properties", *admin)
    run_leat("user", "add", "operator", "--write", work_dir / "operator.properties", *admin)
    for user, acls in ACLS.items():
        for acl in acls:
            run_leat("acl", "add", user, *acl.split(), *admin)
    return {
        "COMPAT_USER": "compat",
        "COMPAT_PASSWORD": password,
        "COMPAT_CA": str(generated / "ca.pem"),
        "COMPAT_CONFIG": str(work_dir / "compat.properties"),
        "COMPAT_OPERATOR": str(work_dir / "operator.properties"),
        "COMPAT_LIBRDKAFKA": str(work_dir / "librdkafka.conf"),
    }


class BrokerKiller(threading.Thread):
    """Kills the brokers of a cluster in turn, and restarts each after a second."""

    def __init__(self, cluster: Cluster, interval_s: int) -> None:
        super().__init__()
        self.cluster, self.interval_s = cluster, interval_s
        self.restarts = 0
        self.error: Exception | None = None
        self._stopping = threading.Event()

    def run(self) -> None:
        try:
            for node in itertools.cycle(self.cluster.nodes):
                if self._stopping.wait(self.interval_s):
                    return
                self.cluster.wait_ready(*self.cluster.nodes)
                self.cluster.kill(node)
                self._stopping.wait(1)
                self.cluster.start(node)
                self.restarts += 1
        except Exception as error:
            self.error = error

    def stop(self) -> None:
        """Waits for a pending restart."""
        self._stopping.set()
        self.join()
