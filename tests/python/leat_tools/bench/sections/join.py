"""Joins two streams with all state in memory, and with a memory limit of a tenth of that state.

Both streams have every key once, in independent random orders, so a cache cannot predict a probe."""

import random
import string
import tempfile
from contextlib import closing
from pathlib import Path

from ..nexmark.broker import running_broker
from ..nexmark.pipeline import QUIET_S, Pipeline
from ..nexmark.query import Failure, topic_options
from ..section import Section
from .nexmark import ONE_CORE, TIMEOUT_S

STATE_TO_MEMORY = 10
AMPLE_MEMORY_BYTES = 4 << 30
STREAMS = ("orders", "payments")
SOURCE = "CREATE TABLE {name} (id BIGINT, amount BIGINT, note STRING) WITH ({options}, 'scan.startup.mode' = 'earliest-offset');"
JOIN = """
CREATE TABLE results (id BIGINT, due BIGINT, order_note STRING, payment_note STRING) WITH ({options});
INSERT INTO results SELECT o.id, o.amount - p.amount, o.note, p.note FROM orders o JOIN payments p ON o.id = p.id;
"""


def write_stream(file: Path, keys: int) -> None:
    rng = random.Random(file.name)
    letters = "".join(rng.choices(string.ascii_lowercase, k=1 << 20))
    with file.open("w") as lines:
        for key in rng.sample(range(keys), keys):
            start = rng.randrange(len(letters) - 100)
            lines.write(f'{{"id":{key},"amount":{start},"note":"{letters[start : start + 100]}"}}\n')


def run(section: Section, memory_bytes: int) -> dict[str, float]:
    events, settings = section.sizes.join_events, {"leat.pipeline.memory.bytes": memory_bytes}
    with (
        tempfile.TemporaryDirectory(dir=section.directory) as directory,
        running_broker(section.binary, Path(directory, "data"), ONE_CORE, settings) as broker,
    ):
        broker.create_topic("results")
        for name in STREAMS:
            broker.create_topic(name)
            broker.command("produce", name, section.directory / name)
        with closing(Pipeline(broker, 2 * TIMEOUT_S)) as pipeline:
            sources = "".join(SOURCE.format(name=name, options=topic_options(name, broker.bootstrap, False)) for name in STREAMS)
            before = pipeline.cpu_s()
            pipeline.sql(sources + JOIN.format(options=topic_options("results", broker.bootstrap, False)))
            cpu_s = pipeline.wait_until_quiet(3 * QUIET_S) - before
            state, spilled = map(sum, pipeline.metrics("leat_pipeline_state_bytes", "leat_pipeline_spilled_bytes"))
            if (count := pipeline.written()) != events // 2:
                raise Failure(f"{count} results instead of {events // 2}")
    return {"cpu_s_per_million": cpu_s / events * 1e6, "memory_bytes": memory_bytes, "state_bytes": state, "spilled_bytes": spilled}


def measure(section: Section) -> None:
    for name in STREAMS:
        write_stream(section.directory / name, section.sizes.join_events // 2)
    for _ in range(section.sizes.rounds):
        fits = run(section, AMPLE_MEMORY_BYTES)
        if fits["spilled_bytes"]:
            raise Failure(f"the join spilled {fits['spilled_bytes']:.0f} bytes although its state fits")
        section.record("leat", "fits", fits)
        section.record("leat", "spills", run(section, int(fits["state_bytes"] / STATE_TO_MEMORY)))
