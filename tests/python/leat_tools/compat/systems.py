"""How the systems in tests/compat/systems are installed and run. They run only if named, because
each downloads up to half a gigabyte and takes minutes."""

import os
import shutil
from collections.abc import Callable
from pathlib import Path

from ..cache import compat_cache, require, run_quietly, stamped, virtualenv
from ..java import flink_classpath, kafka_classpath
from ..workspace import COMPAT
from .clients import Program, python, python_path

SYSTEMS = COMPAT / "systems"


def jars(profile: str) -> Path:
    """Fetches a profile of pom.xml into a subdirectory of the returned Connect plugin path."""
    require(java="default-jre-headless", mvn="maven")
    directory, pom = compat_cache() / f"jars-{profile}", SYSTEMS / "pom.xml"
    with stamped(directory, pom) as is_stale:
        if is_stale:
            shutil.rmtree(directory, ignore_errors=True)
            run_quietly("mvn", "-q", "-B", "-f", pom, "-P", profile, f"-Dout={directory / profile}", "dependency:copy-dependencies")
    return directory


def shared_python() -> Path:
    return virtualenv("systems", SYSTEMS / "requirements.txt")


def spark_python() -> Path:
    return virtualenv("spark", SYSTEMS / "spark.txt")


# Name: required programs with their Debian packages, interpreter, environment.
DEFINITIONS: dict[str, tuple[dict[str, str], Callable[[], Path], Callable[[], dict[str, object]]]] = {
    "spark": (
        {"java": "default-jre-headless"},
        spark_python,
        lambda: {"SPARK_LOCAL_IP": "127.0.0.1", "SPARK_IVY": compat_cache() / "ivy"},
    ),
    "dstream": ({"java": "default-jre-headless"}, spark_python, lambda: {"SPARK_LOCAL_IP": "127.0.0.1"}),
    "flink": ({}, python, lambda: {"CLASSPATH": flink_classpath()}),
    "debezium": ({"initdb": "postgresql"}, shared_python, lambda: {"CLASSPATH": kafka_classpath(), "PLUGINS": jars("debezium")}),
    "iceberg": ({}, shared_python, lambda: {"CLASSPATH": kafka_classpath(), "PLUGINS": jars("iceberg")}),
    "postgres": ({"initdb": "postgresql"}, shared_python, dict),
    "cassandra": ({}, shared_python, lambda: {"CLASSPATH": jars("cassandra") / "cassandra/*"}),
    "rabbitmq": ({"rabbitmq-server": "rabbitmq-server"}, shared_python, dict),
    "samza": ({"javac": "default-jdk-headless"}, python, lambda: {"CLASSPATH": jars("samza") / "samza/*"}),
}


def programs(name: str) -> list[Program]:
    # Debian keeps PostgreSQL's server programs off PATH, and its RabbitMQ wrapper runs as only one user.
    postgres = map(str, sorted(Path("/usr/lib/postgresql").glob("*/bin")))
    os.environ["PATH"] = os.pathsep.join(["/usr/lib/rabbitmq/bin", os.environ["PATH"], *postgres])
    required, interpreter, environment = DEFINITIONS[name]
    require(**required)
    modules = python_path(COMPAT / "connect", SYSTEMS)
    return [Program([interpreter(), SYSTEMS / f"compat_{name}.py"], {"PYTHONPATH": modules, **environment()})]
