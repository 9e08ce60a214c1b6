"""Measures the cost of members of Kafka 4's group protocols in Leat and Apache Kafka, with the
`members` program. Prints one line per figure. Needs Java, Maven, and release builds of `leat` and
`members`."""

import argparse
import subprocess
import tempfile

from ..process import pinned, raise_file_limit
from ..workspace import release_dir
from .kafka import KafkaPeer
from .leat_peer import LeatPeer
from .machine import CLIENT_CPU, describe, run_client
from .wire import Connection, first_acknowledged

# Members poll for their assignment at full speed, so the broker must not delay them.
SETTINGS = {"offsets.topic.num.partitions": 1, "max.connections": 20_000, "group.consumer.assignment.interval.ms": 0,
            "group.share.max.size": 100, "share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1}
RECORDS = 5_000_000


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    print(describe(), flush=True)
    raise_file_limit()
    with tempfile.TemporaryDirectory(prefix="leat-members-") as directory:
        for kind in (KafkaPeer, LeatPeer):
            broker = kind(directory)
            server = broker.start(settings=SETTINGS)
            try:
                first_acknowledged(server, broker.port, [("first", 0)])
                with Connection(broker.port) as connection:
                    for topic, partitions in (("some", 10), ("wide", 2000), ("records", 8)):
                        connection.create_topic(topic, partitions, None)
                common = ["-b", broker.bootstrap, "--broker-pid", server.pid]

                def report_figure(figure: str, *words: object, common: list[object] = common, name: str = broker.name) -> None:
                    done = subprocess.run(pinned([release_dir() / "members", *common, *words], CLIENT_CPU), capture_output=True, text=True)
                    print(f"{figure} | {name} | {done.stdout.strip() or done.stderr.strip()}", flush=True)

                run_client([release_dir() / "leat", "bench", "produce", "records", "-b", broker.bootstrap, "--records", RECORDS, "--size", 100])
                for _ in range(3):
                    report_figure("share group, 8 workers, records of 100 bytes", "share", "records", 8, RECORDS)
                report_figure("a member joins 1,000 others", "join", "wide", 1000, 10)
                report_figure("10,000 stable members", "rest", "some", 1000, 10, 30)
            finally:
                server.stop()
