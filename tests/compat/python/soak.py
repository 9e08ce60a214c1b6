"""Soak-tests consumer groups: five clients in ten groups, whose members are killed and added every
few seconds, on a broker that is killed every minute. Each group must receive every record, never
rewind its commits and never stall, and the broker's memory must stay flat. `just soak` starts
it."""

import argparse
import os
import random
import signal
import statistics
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path

from kafka.admin import KafkaAdminClient
from leat_tools.leat import Leat
from leat_tools.ports import free_address
from leat_tools.wait import Timeout, wait_until
from member_process import Member, CommandError
from writer import Writer

TOPIC, PARTITIONS = "soak", 6
SESSION_MS = 6000
RECORDS_PER_S = 100
MEMBERS_MIN, MEMBERS_MAX = 1, 3
# The longest allowed stall. It exceeds a broker restart, a session timeout and a client timeout
# together.
STUCK_S = 120
# Seconds between membership changes of one group. With ten groups, that is one change every three
# seconds.
CHANGE_S = (15, 45)
LIFE_S = 60

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--minutes", type=float, default=30)
parser.add_argument("--leat", required=True, metavar="PATH", help="the broker's program")
parser.add_argument("--dir", "--folder", dest="directory", metavar="DIR", help="keep the logs and the data here")
parser.add_argument("members", nargs="+", metavar="NAME=COMMAND")
args = parser.parse_args()
commands = dict(member.split("=", 1) for member in args.members)
started = time.monotonic()
stopping = threading.Event()
happened = Counter()  # event counts
wrong = []


def log_event(*words):
    print(f"{time.monotonic() - started:7.1f} s ", *words, flush=True)


def fail(*words):
    wrong.append(" ".join(map(str, words)))
    log_event("WRONG", *words)


class Broker:
    """The broker, restarted with the same port and data."""

    def __init__(self, directory):
        self.directory, self.peaks, self.lives = directory, [], 0
        self.bootstrap = free_address()
        self.start()

    def start(self):
        # A start replays everything after the last checkpoint. Frequent checkpoints keep that amount constant.
        settings = {"group.initial.rebalance.delay.ms": 0, "leat.checkpoint.interval.bytes": 262144}
        self.leat = Leat(self.directory / "data", listen=self.bootstrap, settings=settings, binary=Path(args.leat),
                         log=self.directory / "broker.log").wait_ready()
        self.process = self.leat.process
        self.lives, self.since = self.lives + 1, time.monotonic()

    def resident_mib(self):
        """Returns anonymous RSS and total RSS. The latter includes mapped indexes, which the kernel
        may evict."""
        usage = self.leat.usage()
        return [usage.anonymous_mib, usage.rss_mib]

    def supervise(self):
        """Kills and restarts the broker when it is due, and checks that it has not exited by
        itself."""
        if self.process.poll() is not None:
            fail("the broker ended by itself with", self.process.returncode)
            self.start()
        elif time.monotonic() - self.since > LIFE_S and not stopping.is_set():
            self.peaks.append(self.resident_mib())
            self.process.kill()
            self.process.wait()
            happened["broker killed"] += 1
            self.start()
            log_event(f"the broker was killed at {self.peaks[-1][0]:.1f} MiB, {self.peaks[-1][1]:.1f} with files;", dict(happened))

    def stop(self):
        self.peaks.append(self.resident_mib())
        self.process.terminate()
        return self.process.wait(20)


class Delivered:
    """Tracks the records that a group received. Replaces a member's own record list."""

    def __init__(self):
        self.records = [bytearray() for _ in range(PARTITIONS)]
        self.count = 0

    def append(self, record):
        partition, offset = record
        seen = self.records[partition]
        if len(seen) <= offset:
            seen.extend(bytes(offset + 1000 - len(seen)))
        seen[offset] = 1
        self.count += 1

    def missing(self, ends):
        return [(p, o) for p, end in enumerate(ends) for o in range(end) if o >= len(self.records[p]) or not self.records[p][o]]


class Group(threading.Thread):
    """Makes its members commit, kills some, and starts others."""

    def __init__(self, name, kinds, strategy, bootstrap, log):
        super().__init__(daemon=True)
        self.group, self.kinds, self.strategy, self.bootstrap, self.log = name, kinds, strategy, bootstrap, log
        self.delivered, self.members, self.resting = Delivered(), [], []
        self.committed, self.moved = defaultdict(int), time.monotonic()
        self.longest_s, self.closing = 0, False
        self.random = random.Random(name)

    def run(self):
        for _ in range(2):
            self.add()
        due = self.next_change()
        while not stopping.is_set():
            if time.monotonic() > due:
                self.change()
                due = self.next_change()
            self.commit()
            time.sleep(self.random.uniform(0.5, 2))
        # The remaining members read and commit the rest.
        while not self.closing:
            self.commit()
            time.sleep(0.5)

    def next_change(self):
        return time.monotonic() + self.random.uniform(*CHANGE_S)

    def change(self):
        if len(self.members) >= MEMBERS_MAX or (len(self.members) > MEMBERS_MIN and self.random.random() < 0.5):
            member = self.members.pop(self.random.randrange(len(self.members)))
            if self.random.random() < 0.5:
                member.kill()
                happened["member killed"] += 1
            elif self.send_command(member, "leave"):
                self.resting.append(member)
                happened["member left"] += 1
        else:
            self.add()

    def add(self):
        if self.resting:
            member = self.resting.pop()
        else:
            member = Member(commands[self.random.choice(self.kinds)], self.bootstrap, self.log)
            member.records = self.delivered
        if self.send_command(member, "join", self.group, TOPIC, self.strategy, "-", SESSION_MS):
            self.members.append(member)
            happened["member joined"] += 1

    def send_command(self, member, *command):
        """Returns False if the member is no longer usable."""
        try:
            member.send_command(*command)
        except CommandError as error:
            happened[f"{command[0]} rejected: {error.name}"] += 1
        except AssertionError:
            # The member started while the broker was down, or its client hangs.
            happened[f"{command[0]} got no response, the member {'has exited' if member.ended else 'was killed'}"] += 1
            member.kill()
            return False
        return True

    def commit(self):
        for member in list(self.members):
            if member.errors:
                # The member left after an unrecoverable error.
                happened[f"lost: {member.errors[0][0]}"] += 1
                member.errors.clear()
                self.members.remove(member)
                self.resting.append(member)
            elif not self.send_command(member, "commit", self.random.choice(["sync", "async"])):
                self.members.remove(member)
        while len(self.members) < MEMBERS_MIN and not self.closing:
            self.add()
            time.sleep(0.1)

    def observe(self, offsets):
        """Checks the committed offsets that the broker reports."""
        now = time.monotonic()
        for partition, offset in offsets.items():
            if offset < self.committed[partition]:
                fail(self.group, "partition", partition, "went back from", self.committed[partition], "to", offset)
            elif offset > self.committed[partition]:
                self.moved = now
            self.committed[partition] = offset
        self.longest_s = max(self.longest_s, now - self.moved)

    def close(self):
        self.closing = True
        self.join(60)
        for member in self.members + self.resting:
            member.kill()


class Watcher(threading.Thread):
    """Polls the committed offsets. Uses a new admin client after each broker restart, because
    librdkafka's then times out and fails an assertion."""

    def __init__(self, bootstrap, groups):
        super().__init__(daemon=True)
        self.bootstrap, self.groups, self.poll_count, self.admin = bootstrap, groups, 0, None

    def run(self):
        while True:
            try:
                self.admin = self.admin or KafkaAdminClient(bootstrap_servers=self.bootstrap, request_timeout_ms=5000)
                for group in self.groups:
                    found = self.admin.list_group_offsets(group.group)[group.group]
                    group.observe({tp.partition: at.offset for tp, at in found.items() if at.offset >= 0})
                    self.poll_count += 1
            except Exception as error:  # the broker is down, or its coordinator is loading
                happened[f"offsets not returned: {type(error).__name__}"] += 1
                self.admin = None
            time.sleep(0.3)


def flat(peaks):
    """Whether the broker's memory in the later runs is about the same as in the earlier ones."""
    third = max(1, len(peaks) // 3)
    for what, values in zip(("with mapped files", "without"), reversed(list(zip(*peaks)))):
        first, last = statistics.median(values[:third]), statistics.median(values[-third:])
        log_event(f"RSS at the end of each run, MiB, {what}: first third {first:.1f}, last third {last:.1f}, most {max(values):.1f}")
    return last < 1.25 * first + 8


def main(directory):
    broker = Broker(directory)
    admin = KafkaAdminClient(bootstrap_servers=broker.bootstrap)
    admin.create_topics({TOPIC: {"num_partitions": PARTITIONS, "configs": {"retention.ms": "-1"}}}, wait_for_metadata=True)
    admin.close()
    log = open(directory / "members.log", "w")
    kinds = list(commands)
    cooperative = [kind for kind in kinds if kind != "aiokafka"]
    made = [(kind, [kind], "range" if kind == "aiokafka" else "cooperative-sticky") for kind in kinds]
    made += [(f"all-{strategy}-{i}", kinds, strategy) for strategy in ("range", "roundrobin") for i in (1, 2)]
    made += [("most-cooperative-sticky", cooperative, "cooperative-sticky")]
    groups = [Group(f"soak-{name}", of, strategy, broker.bootstrap, log) for name, of, strategy in made]
    writer, watcher = Writer(broker.bootstrap, TOPIC, PARTITIONS, RECORDS_PER_S, fail), Watcher(broker.bootstrap, groups)
    for thread in (writer, watcher, *groups):
        thread.start()
    try:
        while time.monotonic() - started < 60 * args.minutes:
            broker.supervise()
            for group in groups:
                if time.monotonic() - group.moved > STUCK_S:
                    fail(group.group, f"stands still since {STUCK_S} s")
                    group.moved = time.monotonic()
            time.sleep(0.5)
        stopping.set()
        ends = writer.stop()
        with suppress(Timeout):  # reported below, by group
            wait_until("all is committed", lambda: all([it.committed[p] for p in range(PARTITIONS)] == ends for it in groups), STUCK_S)
        for group in groups:
            at, missing = [group.committed[p] for p in range(PARTITIONS)], group.delivered.missing(ends)
            log_event(f"{group.group}: {group.delivered.count} delivered of {sum(ends)}, stalled for {group.longest_s:.0f} s at most")
            if at != ends:
                fail(group.group, "has committed", at, "of", ends, "and has", [m.assigned for m in group.members])
            if missing:
                fail(group.group, "never got", len(missing), "records, one is", missing[0])
        holes = sum(end - len(offsets) for end, offsets in zip(ends, writer.written))
        if holes:
            # The kill lost the response for these records, but they are in the log.
            log_event(holes, "offsets below the end were not acknowledged to the writer")
    finally:
        for group in groups:
            group.close()
        code = broker.stop()
    if code != 0:
        fail("the broker ended with", code)
    if not flat(broker.peaks):
        fail("the broker's memory grew")
    log_event(f"{sum(ends)} records, {broker.lives} broker runs, {watcher.poll_count} polls of committed offsets;", dict(happened))
    print("failed: " + "; ".join(wrong) if wrong else "passed", flush=True)
    return 1 if wrong else 0


# Stops all child processes however this program exits.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
with tempfile.TemporaryDirectory() as temporary:
    chosen = Path(args.directory or temporary)
    chosen.mkdir(parents=True, exist_ok=True)
    code = main(chosen)
sys.stdout.flush()
os._exit(code)
