"""Class paths of the Java test programs. Fetches the jars and compiles the sources on first use."""

import os
import shutil
from pathlib import Path

from .cache import checksum, compat_cache, require, run_quietly, stamped
from .workspace import COMPAT, ROOT

ENGINES = ROOT / "tests/engines"
# Maven and javac finish before the optimizing compiler pays off.
SHORT_LIVED_JVM: dict[str, object] = {"JAVA_TOOL_OPTIONS": f"{os.environ.get('JAVA_TOOL_OPTIONS', '')} -XX:TieredStopAtLevel=1"}


def kafka_classpath(client_version: str | None = None, kafka_version: str | None = None) -> str:
    """Kafka's broker, tools and client, and the programs in tests/compat/java. `kafka_version` or
    `LEAT_COMPAT_KAFKA` overrides their version. With `client_version`, the class path has only that
    client and the group member compiled against it."""
    project = COMPAT / "java"
    if client_version:
        version, name, pom = client_version, f"java-{client_version}", project / "older.xml"
        sources = [project / f"src/{name}.java" for name in ("Member", "Checks", "Sample")]
    else:
        version = kafka_version or os.environ.get("LEAT_COMPAT_KAFKA", "")
        name, pom, sources = f"java-all-{version}" if version else "java", project / "pom.xml", sorted(project.glob("src/*.java"))
    directory = compat_cache() / name
    jars = fetch_jars(directory, pom, *([f"-Dkafka.version={version}"] if version else []))
    return compile_classes(directory / "classes", sources, jars, directory / "libs.stamp", "-Xlint:all,-path,-classfile")


def flink_classpath(source: Path = ENGINES / "src/Flink.java") -> str:
    """Flink SQL with its Kafka connector, and one program."""
    return _engine("flink", source, fetch_jars(compat_cache() / "peers-flink", ENGINES / "flink.xml"))


def streams_classpath() -> str:
    """Kafka Streams and one program."""
    return _engine("streams", ENGINES / "src/Streams.java", kafka_classpath())


def _engine(name: str, source: Path, jars: str) -> str:
    classes = compat_cache() / f"peers-{name}" / f"classes-{checksum(bytes(source)).split()[0]}"
    return compile_classes(classes, [source], jars, jars)


def fetch_jars(directory: Path, pom: Path, *options: str) -> str:
    require(java="default-jdk-headless", javac="default-jdk-headless", mvn="maven")
    directory.mkdir(exist_ok=True)
    libs, staging = directory / "libs", directory / "libs.new"
    with stamped(libs, pom) as is_stale:
        if is_stale:
            # A running JVM may use the old jars, so they stay until the new ones are complete.
            shutil.rmtree(staging, ignore_errors=True)
            run_quietly("mvn", "-q", "-B", "-f", pom, *options, f"-Dout={staging}", "dependency:copy-dependencies", env=SHORT_LIVED_JVM)
            shutil.rmtree(libs, ignore_errors=True)
            staging.rename(libs)
    return f"{libs}/*"


def compile_classes(classes: Path, sources: list[Path], jars: str, jars_version: Path | str, *options: str) -> str:
    classes.parent.mkdir(exist_ok=True)
    with stamped(classes, *sources, jars_version) as is_stale:
        if is_stale:
            shutil.rmtree(classes, ignore_errors=True)
            run_quietly("javac", "-proc:none", *options, "-d", classes, "-cp", jars, *sources, env=SHORT_LIVED_JVM)
    return f"{classes}:{jars}"
