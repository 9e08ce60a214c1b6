"""Compares Leat's final results with those of Flink SQL and Kafka Streams, which read the same
topics from a Leat broker."""

import argparse
import collections
import json
import math
import os
import subprocess
import sys
import tempfile
import time

from ..java import flink_classpath, streams_classpath
from ..seed import choose_seed
from ..sql_client import BrokerClient, StatementError, millis
from ..wait import wait_until
from . import rows, statements

FLINK_S = 240
STREAMS_S = 90
JVM = ["java", "-Xmx1G", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]


class Mismatch(Exception):
    pass


def by_window(found, keys):
    """Returns {(window start, window end, group): values}, and checks that no window repeats."""
    named = {}
    for row in found:
        name = (millis(row[0]), millis(row[1]), *row[2:keys])
        if name in named:
            raise Mismatch(f"duplicate window: {name}")
        named[name] = row[keys:]
    return named


def same(ours, theirs, how):
    if ours is None or theirs is None:
        return ours is theirs
    if how == "close":
        return math.isclose(ours, theirs, rel_tol=1e-9, abs_tol=1e-6)
    return ours == theirs


def compare(ours, theirs, compared, peer):
    for name in sorted(ours.keys() | theirs.keys(), key=repr):
        one, other = ours.get(name), theirs.get(name)
        if one is None or other is None or not all(map(same, one, other, compared)):
            raise Mismatch(f"window and group {name}\n  Leat {one}\n  {peer} {other}\n"
                            f"  ({len(ours)} windows in Leat, {len(theirs)} in {peer})")
    if not ours:
        raise Mismatch("no windows")


class Checks:
    def __init__(self):
        self.passed = self.failed = 0

    def check(self, what, run):
        try:
            detail = run()
        except (Mismatch, StatementError, KeyError, subprocess.SubprocessError) as error:
            self.failed += 1
            print(f"FAILED {what}\n{type(error).__name__}: {error}", flush=True)
        else:
            self.passed += 1
            print(f"ok     {what}{f': {detail}' if detail else ''}", flush=True)


def flink(classpath, directory, each):
    """Runs statements in Flink, and returns a list of rows for each."""
    script = os.path.join(directory, "flink.sql")
    with open(script, "w") as file:
        file.write("\n--\n".join(each))
    # Flink uses reflection on JDK classes that Java 17 encapsulates.
    opened = [word for of in ("java.util", "java.lang", "java.time", "java.nio")
              for word in ("--add-opens", f"java.base/{of}=ALL-UNNAMED")]
    command = [*JVM, *opened, "-cp", classpath, "Flink", script, "execution.checkpointing.interval=500ms",
               f"io.tmp.dirs={directory}"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=FLINK_S)
    if done.returncode != 0:
        raise Mismatch(f"Flink exited with {done.returncode}:\n{done.stderr[-3000:]}")
    results = collections.defaultdict(list)
    for line in done.stdout.splitlines():
        at, _, result = line.partition("\t")
        result = json.loads(result)
        if isinstance(result, list):
            results[int(at)].append(result)
    return results


class Seed:
    def __init__(self, leat, seed):
        self.leat, self.topic = leat, f"p{seed}"
        self.records, self.windows = rows.records(seed), rows.windows(seed)

    def produce(self):
        self.leat.command("topic", "create", self.topic, "--partitions", str(rows.PARTITIONS))
        codecs = ["none", "gzip", "snappy", "lz4", "zstd"]
        part = len(self.records) // len(codecs)
        for at, codec in enumerate(codecs):
            self.leat.produce(self.topic, self.records[at * part : (at + 1) * part], codec)
        # Flink and Streams do not create their output topics.
        for name in ("rows", "sums", *self.streams_windows()):
            self.leat.command("topic", "create", f"{self.topic}-{name}", "--partitions", "2")
        self.leat.sql(statements.stream(self.topic))
        self.leat.sql(self.source() + ";")

    def source(self):
        return statements.flink_source(self.topic, self.leat.bootstrap)

    def streams_windows(self):
        return {kind: ms for kind, ms in self.windows.items() if kind != "cumulate"}

    # Flink

    def for_flink(self):
        queries = [text for text, _, _ in statements.flink_queries(self.topic, self.windows)]
        queries.append(statements.flink_tables(self.topic)[2])
        return [self.source(), *queries, *statements.flink_sinks(self.topic, self.leat.bootstrap, self.windows)]

    def beside_flink(self, checks, results):
        for at, (text, keys, compared) in enumerate(statements.flink_queries(self.topic, self.windows)):
            def run(at=at, text=text, keys=keys, compared=compared):
                ours, notices = self.leat.sql(text + ";", until_end=True)
                if any("late" in notice for notice in notices):
                    raise Mismatch(f"rows were late in Leat: {notices}")
                windows = by_window(ours, keys)
                compare(windows, by_window(results[at], keys), compared, "Flink")
                return f"{len(windows)} windows"
            checks.check(f"{self.topic}, Flink: {' '.join(text.split('FROM ')[-1].split())[:100]}", run)
        def tables():
            made, query, _ = statements.flink_tables(self.topic)
            for text in made:
                self.leat.sql(text)
            ours, theirs = (sorted(rows) for rows in (self.leat.sql(query)[0], results[at + 1]))
            if ours != theirs or not ours:
                raise Mismatch(f"{len(ours)} groups in Leat, {len(theirs)} in Flink\n  Leat  {ours[:5]}\n  Flink {theirs[:5]}")
            return f"{len(ours)} groups"
        checks.check(f"{self.topic}, Flink: groups of groups", tables)
        checks.check(f"{self.topic}, Flink's sink wrote each row", self.flink_rows)
        checks.check(f"{self.topic}, Flink's sink wrote each closed window", self.flink_sums)
        checks.check(f"{self.topic}, Flink committed its group's offsets", self.flink_offsets)

    def flink_rows(self):
        def reported(topic):
            # Flink writes decimals without trailing zeros.
            values = [json.loads(it["value"], parse_int=float) for it in self.leat.consume(topic)]
            return collections.Counter(json.dumps(value, sort_keys=True) for value in values)

        want, got = reported(self.topic), reported(f"{self.topic}-rows")
        if want != got:
            raise Mismatch(f"missing {list((want - got).elements())[:3]}, unexpected {list((got - want).elements())[:3]}")
        return f"{sum(got.values())} rows"

    def flink_sums(self):
        got = {}
        for record in self.leat.consume(f"{self.topic}-sums"):
            value = json.loads(record["value"])
            got[millis(value["started"]), value["k"]] = value["n"]
        size, want = self.windows["tumble"][0], collections.Counter()
        for record in self.records:
            row = json.loads(record["value"])
            want[row["taken"] // size * size, row["k"]] += 1
        if want != got:
            raise Mismatch(f"{len(want)} windows expected, {len(got)} by Flink: {list(want.items() ^ got.items())[:3]}")
        return f"{len(got)} windows"

    def flink_offsets(self):
        # Flink sends its last commit while closing and does not await the response, so it may be
        # missing but never wrong.
        group = f"{self.topic}-flink"
        if group not in self.leat.command("group", "list").split():
            return "none came"
        reported = self.leat.command("group", "describe", group)
        lags = [words for words in map(str.split, reported.splitlines()) if words[:1] == [self.topic]]
        if any(words[2] not in ("-", words[3]) for words in lags):
            raise Mismatch(reported)
        return f"{len(lags)} of {rows.PARTITIONS} partitions"

    # Kafka Streams

    def for_streams(self):
        return [f"{self.topic}-{kind}:{kind}:{':'.join(map(str, ms))}" for kind, ms in self.streams_windows().items()]

    def beside_streams(self, checks, process, log):
        for kind, ms in self.streams_windows().items():
            def run(kind=kind, ms=ms):
                found, _ = self.leat.sql(statements.stream_query(self.topic, kind, ms), until_end=True)
                ours = by_window(found, 3)

                def matches() -> str:
                    compare(ours, self.streams_results(kind), statements.TOTALS_COMPARED, "Streams")
                    return f"{len(ours)} windows"

                try:
                    # Streams never finishes, so nothing signals that its results are final.
                    return wait_until("Streams matches", matches, STREAMS_S if process.poll() is None else 0, retry_on=Mismatch)
                except Mismatch:
                    log.seek(0)
                    print(log.read()[-2000:])
                    raise
            checks.check(f"{self.topic}, Kafka Streams: {kind} {ms}", run)

    def streams_results(self, kind):
        """Returns the latest value of each window."""
        newest = {}
        for record in self.leat.consume(f"{self.topic}-{kind}"):
            name = tuple(json.loads(record["key"]))
            newest.pop(name, None)
            if record["value"] is not None:
                newest[name] = json.loads(record["value"])
        return newest


def beside_streams(classpath, directory, leat, seed, checks):
    with open(os.path.join(directory, f"{seed.topic}.log"), "w+") as log:
        command = [*JVM, "-cp", classpath, "Streams", leat.bootstrap, seed.topic, os.path.join(directory, "state"),
                   *seed.for_streams()]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            seed.beside_streams(checks, process, log)
        finally:
            process.terminate()
            try:
                process.wait(20)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--install", action="store_true", help="only install Flink and Kafka Streams")
    parser.add_argument("--seeds", type=int, default=2, help="number of seeds to run")
    parser.add_argument("--from", dest="first", type=int, help="the first seed (default: LEAT_TEST_SEED, or 1)")
    args = parser.parse_args()
    flink_jars, streams_jars = flink_classpath(), streams_classpath()
    if args.install:
        return
    args.first = choose_seed(args.first)
    checks, started, leat = Checks(), time.monotonic(), BrokerClient()
    try:
        with tempfile.TemporaryDirectory(prefix="leat-peers-") as directory:
            seeds = [Seed(leat, seed) for seed in range(args.first, args.first + args.seeds)]
            for seed in seeds:
                seed.produce()
            # One Flink process runs all statements, because its startup takes longer than a
            # statement.
            scripts, ends = [seed.for_flink() for seed in seeds], [0]
            results = flink(flink_jars, directory, [text for script in scripts for text in script])
            for seed, script in zip(seeds, scripts):
                of = {at: results[ends[-1] + 1 + at] for at in range(len(script) - 1)}
                seed.beside_flink(checks, of)
                ends.append(ends[-1] + len(script))
            for seed in seeds:
                beside_streams(streams_jars, directory, leat, seed, checks)
    finally:
        leat.stop()
    print(f"{time.monotonic() - started:.0f} s")
    print(f"{checks.passed} passed, {checks.failed} failed")
    sys.exit(1 if checks.failed else 0)
