"""Sends the same random sequences of requests to Leat and to Apache Kafka, and compares the responses.
Starts both brokers. Options that are not listed here go to `leat-differential` (tests/differential)."""

import argparse
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from . import apache_kafka
from .leat import Leat, require_binary
from .process import raise_file_limit
from .seed import choose_seed
from .workspace import leat_binary

KAFKA_VERSION = "4.4.0"
GROUP_TYPES = ("consumer", "share", "streams")
# For both brokers: a sequence can choose short timeouts, and nothing waits for a periodic task.
SETTINGS: dict[str, object] = {
    "auto.create.topics.enable": "false",
    "offsets.topic.num.partitions": 4,
    "transaction.state.log.num.partitions": 4,
    "group.initial.rebalance.delay.ms": 0,
    "group.min.session.timeout.ms": 100,
    "group.streams.initial.rebalance.delay.ms": 0,
    "group.share.min.record.lock.duration.ms": 1000,
    **{f"group.{kind}.min.session.timeout.ms": 100 for kind in GROUP_TYPES},
    **{f"group.{kind}.min.heartbeat.interval.ms": 10 for kind in GROUP_TYPES},
    **{f"group.{kind}.assignment.interval.ms": 0 for kind in GROUP_TYPES},
}
KAFKA_SETTINGS: dict[str, object] = {
    **SETTINGS,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 200,
    "share.coordinator.state.topic.num.partitions": 4,
    "group.consumer.regex.refresh.interval.ms": 10_000,
    "log.index.size.max.bytes": 4096,
    "log.segment.delete.delay.ms": 1000,
    **{f"group.{kind}.assignor.offload.enable": "false" for kind in GROUP_TYPES},
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--kafka", metavar="HOST:PORT", help=f"use this Kafka {KAFKA_VERSION}, started with --kafka-settings")
    parser.add_argument("--kafka-settings", action="store_true", help="print Kafka's settings as flags of `apache-kafka start`")
    parser.add_argument("--driver", type=Path, help="the `leat-differential` binary (default: next to the `leat` binary)")
    parser.add_argument("--seed", type=int, help="the first seed (default: LEAT_TEST_SEED, or 1)")
    args, driver_args = parser.parse_known_args()
    kafka_settings = [f"{key}={value}" for key, value in KAFKA_SETTINGS.items()]
    if args.kafka_settings:
        print(*(f"--set {setting}" for setting in kafka_settings))
        return 0
    driver = require_binary(args.driver or leat_binary().with_name("leat-differential"))
    driver_args += ["--seed", str(choose_seed(args.seed))]
    raise_file_limit()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="leat-differential-")))
        leat = stack.enter_context(Leat(directory / "leat", settings=SETTINGS))
        if not (kafka := args.kafka):
            stack.callback(apache_kafka.stop, directory / "kafka", kill=True)
            kafka = apache_kafka.start(directory / "kafka", kafka_settings, version=KAFKA_VERSION)
        status = subprocess.run([driver, "--leat", leat.bootstrap, "--kafka", kafka, *driver_args]).returncode
        leat.check()
        return status
