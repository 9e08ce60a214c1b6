"""Tests Samza: an application (Words.java) is killed and resumes from its checkpoint topic.
CLASSPATH must contain Samza."""

import os
import subprocess
from collections import Counter
from pathlib import Path

from checks import Checks, equal
from leat_tools.wait import wait_until
from stage import WAIT, Stage
from topics import Topics

LINES = 10_000
checks = Checks("samza")
check, name = checks.check, checks.topic
topics = Topics(checks.bootstrap)


def write(first: int, last: int) -> None:
    topics.write(f"{name}-lines", (f"{2 * i} {2 * i + 1}" for i in range(first, last)))


def words() -> Counter[int]:
    return Counter(int(value) for value in topics.read(f"{name}-words"))


with Stage(checks) as stage:
    classpath = f"{stage.directory}:{os.environ['CLASSPATH']}"
    subprocess.run(["javac", "-proc:none", "-d", stage.directory, Path(__file__).with_name("Words.java")], check=True)

    def start() -> subprocess.Popen[bytes]:
        return stage.start("samza", "java", "-Xmx512M", "-cp", classpath, "Words", checks.bootstrap, name)

    with check("every word appears exactly once"):
        topics.create(3, f"{name}-lines", f"{name}-words")
        write(0, LINES)
        samza = start()
        wait_until("all words", lambda: words().total() >= 2 * LINES, WAIT)
        equal(words(), Counter(range(2 * LINES)))
    with check("it is killed while lines arrive, and resumes from its checkpoint: every word appears, later ones possibly twice"):
        for first in range(LINES, 2 * LINES, 500):
            write(first, first + 500)
        stage.kill(samza)
        write(2 * LINES, 3 * LINES)
        start()
        wait_until("all words", lambda: len(words()) == 6 * LINES, WAIT)
        found = words()
        equal([word for word in range(LINES) if found[word] > 1], [], "what was read again though it was long committed")
checks.finish()
