"""Follows the quick start of docs/guides/security.md up to its command for Kafka's console consumer, on a
broker of its own. CLASSPATH must contain Kafka's tools, and LEAT is the path of the binary."""

import os
import re
import subprocess
from pathlib import Path

from checks import Checks, equal
from leat_tools.ports import free_address
from leat_tools.wait import wait_until
from stage import WAIT, Stage

PAGE = Path(__file__).resolve().parents[3] / "docs/guides/security.md"
# The main class that the script runs.
CONSOLE_CONSUMER = "java org.apache.kafka.tools.consumer.ConsoleConsumer"


def main() -> None:
    checks = Checks("security-page")
    quick_start = PAGE.read_text().partition("## Quick start")[2].partition("\n##")[0]
    start, *commands = re.findall(r"(?m)^\$ (.*)$", quick_start)
    (consume,) = re.findall(r"(?s)```sh\n(.*?)```", quick_start)
    address = free_address()
    leat = Path(os.environ["LEAT"]).resolve()
    for name in [name for name in os.environ if name.startswith("LEAT_")]:
        del os.environ[name]
    with Stage(checks) as stage, checks.check("kafka-console-consumer reads the quick start's record as ann"):
        (stage.directory / "leat").symlink_to(leat)
        os.environ["PATH"] = f"{stage.directory}:{os.environ['PATH']}"
        os.chdir(stage.directory)
        stage.start("broker", *start.split(), LEAT_LISTENERS=address, LEAT_HTTP_LISTEN="")
        wait_until("the broker is ready", lambda: "bootstrap=" in Path("broker.log").read_text(), WAIT)
        consume = consume.replace("kafka-console-consumer.sh", CONSOLE_CONSUMER).replace("127.0.0.1:9092", address)
        script = "\n".join(["{", *commands, "} >&2", consume])
        done = subprocess.run(["bash", "-ec", script], capture_output=True, text=True, timeout=WAIT)
        equal((done.returncode, done.stdout.splitlines()[-1:]), (0, ["hello"]), f"after {done.stderr[-250:]!r}, the result")
    checks.finish()


if __name__ == "__main__":
    main()
