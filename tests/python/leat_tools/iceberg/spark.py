"""Spark with Iceberg, in one JVM that is called through Py4J. Only the jars of pyspark are used, since its
gateway cannot be given a port."""

import os
import re
import shutil
import socket
import tempfile
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from py4j.java_gateway import GatewayParameters, JavaGateway

from ..cache import compat_cache, require, run_quietly, stamped, virtualenv
from ..java import SHORT_LIVED_JVM
from ..ports import free_port
from ..process import Server
from ..tiering.minio import CREDENTIALS, REGION
from ..wait import wait_until
from ..workspace import ROOT

ARTIFACTS = (
    "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0",
    "org.apache.iceberg:iceberg-aws-bundle:1.12.0",
    # Without a catalog, Spark reads a bucket through Hadoop, which needs two more modules of the bundle's SDK.
    "org.apache.hadoop:hadoop-aws:3.4.2",
    "software.amazon.awssdk:apache-client:2.54.17",
    "software.amazon.awssdk:s3-transfer-manager:2.54.17",
)
OPENED_PACKAGES = ("java.lang", "java.lang.invoke", "java.net", "java.nio", "java.util", "sun.nio.ch", "sun.util.calendar")


def classpath() -> str:
    require(java="default-jre-headless", mvn="maven")
    environment = virtualenv("iceberg-spark", ROOT / "tests/python/iceberg-spark-requirements.txt").parents[1]
    directory = compat_cache() / "jars-iceberg-spark"
    with stamped(directory, *ARTIFACTS) as is_stale:
        if is_stale:
            shutil.rmtree(directory, ignore_errors=True)
            for artifact in ARTIFACTS:
                run_quietly("mvn", "-q", "-B", "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy", f"-Dartifact={artifact}",
                            f"-DoutputDirectory={directory}", env=SHORT_LIVED_JVM)
    return os.pathsep.join(f"{jars}/*" for jars in (next(environment.glob("lib/*/site-packages/pyspark/jars")), directory))


class Spark:
    """Hadoop's `s3` file system has its server at `store_port`."""

    def __init__(self, stack: ExitStack, store_port: int) -> None:
        self.directory, port = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="leat-spark-"))), free_port()
        settings = {
            "master": "local[1]", "app.name": "leat", "ui.enabled": "false", "log.level": "WARN", "local.dir": self.directory,
            "driver.host": "127.0.0.1", "driver.bindAddress": "127.0.0.1", "driver.port": free_port(), "blockManager.port": free_port(),
            "sql.warehouse.dir": self.directory / "warehouse", "sql.shuffle.partitions": 1, "sql.session.timeZone": "UTC",
            "sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
            "sql.parquet.outputTimestampType": "TIMESTAMP_MICROS", "sql.parquet.datetimeRebaseModeInWrite": "CORRECTED",
            "hadoop.fs.s3.impl": "org.apache.hadoop.fs.s3a.S3AFileSystem", "hadoop.fs.s3a.endpoint": f"http://127.0.0.1:{store_port}",
            "hadoop.fs.s3a.endpoint.region": REGION, "hadoop.fs.s3a.path.style.access": "true",
            "hadoop.fs.s3a.aws.credentials.provider": "software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider",
        }
        # The JVM resolves no other names, so that a client without an endpoint cannot reach AWS.
        (hosts := self.directory / "hosts").write_text(f"127.0.0.1 localhost {socket.gethostname()}\n")
        java = ["java", "-Xmx1G", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Duser.timezone=UTC", f"-Djava.io.tmpdir={self.directory}"]
        java += [f"-Djdk.net.hosts.file={hosts}"]
        java += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED_PACKAGES]
        java += [f"-Dspark.{key}={value}" for key, value in settings.items()]
        server = Server([*java, "-cp", classpath(), "py4j.GatewayServer", "--enable-auth", port], self.directory / "output",
                        own_session=True, env={**CREDENTIALS, "SPARK_LOCAL_IP": "127.0.0.1", "SPARK_LOCAL_HOSTNAME": "127.0.0.1"})
        stack.callback(server.stop, kill=True)

        def token() -> re.Match[str] | None:
            server.check()
            return re.search(rf"^{port}\n(\S+)\n", server.output(), re.MULTILINE)

        gateway = JavaGateway(gateway_parameters=GatewayParameters(port=port, auth_token=wait_until(server.output, token)[1]))
        stack.callback(gateway.close)
        self._session = gateway.jvm.org.apache.spark.sql.SparkSession.builder().getOrCreate()

    def configure(self, settings: Mapping[str, str]) -> None:
        for key, value in settings.items():
            self._session.conf().set(key, value)

    def open(self, view: str, location: str) -> None:
        self._session.read().format("iceberg").load(location).createOrReplaceTempView(view)

    def sql(self, statement: str) -> pa.Table:
        """The result passes through a Parquet file, which keeps its types."""
        result = self._session.sql(statement)
        if not len(result.columns()):
            return pa.table({})
        result.write().mode("overwrite").parquet(str(self.directory / "result"))
        return pq.read_table(self.directory / "result")
