"""Apache Kafka as a benchmark peer: fetched by Maven, and run on loopback with the JVM flags of its
start script."""

import shutil
import subprocess
from pathlib import Path

from ..ports import free_port
from ..process import Server
from ..workspace import ROOT
from .machine import BROKER_CPU, cache_dir, log_progress

RESOURCES = ROOT / "bench/peers"
VERSION = "4.4.0"
# From kafka-server-start.sh and kafka-run-class.sh.
JVM = ["-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
       "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15",
       "-Djava.awt.headless=true"]


def install():
    libs = cache_dir() / f"kafka-{VERSION}"
    if not libs.is_dir():
        for tool in ("java", "mvn"):
            if not shutil.which(tool):
                raise RuntimeError(f"{tool} is needed to run Apache Kafka, and is not on PATH")
        log_progress(f"fetching Apache Kafka {VERSION} from Maven Central")
        new = libs.with_suffix(".new")
        shutil.rmtree(new, ignore_errors=True)
        subprocess.run(["mvn", "-q", "-B", "-f", RESOURCES / "pom.xml", f"-Dkafka.version={VERSION}",
                        "dependency:copy-dependencies", f"-DoutputDirectory={new}"], check=True)
        new.rename(libs)
    return libs


class KafkaPeer:
    version = VERSION
    # Set by `start`.
    server: Server

    def __init__(self, root, cpu=BROKER_CPU):
        # The controller has the second port.
        self.root, self.port, self.cpu = Path(root) / "kafka", free_port(2), cpu
        self.libs = install()

    def _java(self, *args):
        return ["java", *JVM, "-cp", f"{RESOURCES / 'conf'}:{self.libs}/*", *map(str, args)]

    def start(self, data="data", settings=None):
        """Starts the broker. The data directory is formatted before timing starts."""
        directory = self.root / data
        directory.mkdir(parents=True, exist_ok=True)
        config = {
            "process.roles": "broker,controller", "node.id": 1,
            "controller.quorum.voters": f"1@127.0.0.1:{self.port + 1}",
            "listeners": f"PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{self.port + 1}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{self.port}",
            "controller.listener.names": "CONTROLLER",
            "log.dirs": directory / "log", "offsets.topic.replication.factor": 1,
            # Frees the space of deleted topics before the next round.
            "log.segment.delete.delay.ms": 1000,
            "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1,
            **(settings or {}),
        }
        properties = directory / "server.properties"
        properties.write_text("".join(f"{key}={value}\n" for key, value in config.items()))
        if not (directory / "log" / "meta.properties").exists():
            subprocess.run(self._java("kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", properties),
                           check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.server = Server(self._java("kafka.Kafka", properties), directory / "server.out", self.cpu, own_session=True)
        return self.server

    @property
    def bootstrap(self):
        return f"127.0.0.1:{self.port}"
