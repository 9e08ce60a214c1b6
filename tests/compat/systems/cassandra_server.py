"""A temporary single-node Cassandra on loopback. CLASSPATH must contain cassandra-all with its
dependencies, and `java` must be version 11 or 17."""

import json
import os
from pathlib import Path

from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, NoHostAvailable, Session
from leat_tools.ports import free_port
from leat_tools.wait import wait_until
from stage import WAIT as START_TIMEOUT_S, Stage
from topics import WAIT

# Cassandra uses the JDK's internals. Its start script, which is not on Maven Central, opens them.
OPENED_PACKAGES = [
    *(f"java.base/{package}" for package in (
        "java.io", "java.lang", "java.lang.module", "java.lang.reflect", "java.math", "java.net", "java.nio", "java.util",
        "java.util.concurrent", "java.util.concurrent.atomic", "jdk.internal.loader", "jdk.internal.math", "jdk.internal.misc",
        "jdk.internal.module", "jdk.internal.ref", "jdk.internal.reflect", "sun.nio.ch")),
    "java.management.rmi/com.sun.jmx.remote.internal.rmi",
    "jdk.management/com.sun.management.internal",
]
# Logback's default level is DEBUG.
LOGBACK = """<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%date %level %msg%n</pattern></encoder></appender>
  <root level="INFO"><appender-ref ref="out"/></root>
</configuration>"""


def connect(port: int) -> Session:
    profiles = {EXEC_PROFILE_DEFAULT: ExecutionProfile(request_timeout=WAIT)}
    return Cluster(["127.0.0.1"], port, execution_profiles=profiles, connect_timeout=WAIT, control_connection_timeout=WAIT).connect()


class Cassandra:
    def __init__(self, stage: Stage) -> None:
        directory = stage.directory / "cassandra"
        directory.mkdir()
        self.port, storage_port = free_port(), free_port()
        settings = {
            "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner",
            "endpoint_snitch": "SimpleSnitch",
            "commitlog_sync": "periodic",
            "commitlog_sync_period": "10s",
            "listen_address": "127.0.0.1",
            "storage_port": storage_port,
            "rpc_address": "127.0.0.1",
            "native_transport_port": self.port,
            "seed_provider": [{"class_name": "org.apache.cassandra.locator.SimpleSeedProvider",
                               "parameters": [{"seeds": f"127.0.0.1:{storage_port}"}]}],
            # The defaults of two and ten seconds are too short for a loaded machine.
            "write_request_timeout": f"{WAIT}s",
            "range_request_timeout": f"{WAIT}s",
        }
        # JSON is valid YAML.
        (directory / "cassandra.yaml").write_text(json.dumps(settings))
        (directory / "logback.xml").write_text(LOGBACK)
        (agent,) = Path(os.environ["CLASSPATH"]).parent.glob("jamm-*.jar")
        self._process = stage.start(
            "cassandra", "java", "-Xmx1G", f"-javaagent:{agent}", *(f"--add-opens={package}=ALL-UNNAMED" for package in OPENED_PACKAGES),
            f"-Dcassandra.config={(directory / 'cassandra.yaml').as_uri()}", f"-Dcassandra.storagedir={directory}",
            f"-Dlogback.configurationFile={directory / 'logback.xml'}", "-Dcassandra-foreground=yes",
            "-Dcassandra.skip_wait_for_gossip_to_settle=0", "org.apache.cassandra.service.CassandraDaemon")
        wait_until("Cassandra serves", self._serves, START_TIMEOUT_S)

    def _serves(self) -> bool:
        assert self._process.poll() is None, f"Cassandra exited with status {self._process.returncode}"
        try:
            connect(self.port).cluster.shutdown()
        except NoHostAvailable:
            return False
        return True
