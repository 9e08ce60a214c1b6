"""Tests Spark's DStream word count (dstream_app.py). PySpark has had no Kafka source for DStreams
since version 3, so a consumer (socket_bridge.py) feeds the topic to its socket source."""

import json
import subprocess
import sys
from collections import Counter
from pathlib import Path

from checks import Checks, equal
from leat_tools.ports import free_port
from leat_tools.wait import wait_until
from stage import WAIT, Stage
from topics import Topics

LINES = 5000
WORDS = ["leat", "mill", "wheel", "water", "stone", "mühle", "水車"]
checks = Checks("dstream")
check, name = checks.check, checks.topic
topics = Topics(checks.bootstrap)
expected: Counter[str] = Counter()


def write(first: int, last: int) -> None:
    lines = [[f"word-{i % 97}", *WORDS[i % 3:i % 8]] for i in range(first, last)]
    expected.update(word for line in lines for word in line)
    topics.write(f"{name}-lines", map(" ".join, lines))


def counted() -> Counter[str]:
    return sum((Counter(json.loads(value)) for value in topics.read(f"{name}-counts")), Counter())


with Stage(checks) as stage:
    port = str(free_port())

    def start(program: str, topic: str) -> subprocess.Popen[bytes]:
        return stage.start(program, sys.executable, "-B", Path(__file__).with_name(f"{program}.py"), checks.bootstrap, topic, port,
                           PYSPARK_PYTHON=sys.executable)

    def assert_counted(lines: int) -> None:
        def is_complete() -> bool:
            for process in (bridge, application):
                assert process.poll() is None, f"{process.args!r} exited with status {process.returncode}"
            return topics.committed(f"{name}-lines", f"{name}-lines") == lines and counted().total() >= expected.total()

        wait_until(f"{lines} lines are counted", is_complete, WAIT)
        equal(counted(), expected, "the counts")

    with check("every word of a topic is counted exactly once"):
        topics.create(3, f"{name}-lines")
        topics.create(1, f"{name}-counts")
        write(0, LINES)
        bridge, application = start("socket_bridge", f"{name}-lines"), start("dstream_app", f"{name}-counts")
        assert_counted(LINES)
    with check("lines that arrive later are counted too"):
        write(LINES, 2 * LINES)
        assert_counted(2 * LINES)
    with check("the idle bridge is killed: Spark reconnects to a new one, which resumes from the committed offsets"):
        stage.kill(bridge)
        write(2 * LINES, 3 * LINES)
        bridge = start("socket_bridge", f"{name}-lines")
        assert_counted(3 * LINES)
checks.finish()
