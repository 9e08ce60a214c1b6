"""Migrates groups from the classic to the consumer protocol (KIP-848) and back, one member at a
time, under load. In each direction one member is killed and the others leave. With `--cluster
--kill-every`, brokers are killed too.

Every record must be read, and none that was committed before its partition moved may be reread.
Each NAME=COMMAND is a client with its own group. The last group mixes them."""

import signal
import sys

from checks import Checks
from confluent_kafka import ConsumerGroupType
from confluent_kafka.admin import AdminClient, NewTopic
from leat_tools.wait import wait_until
from login import LIBRDKAFKA
from member_process import Member, CommandError
from writer import Writer

PARTITIONS, MEMBERS = 6, 3
RECORDS_PER_S = 200
# Each new coordinator restarts this timeout. If it exceeded the time between broker kills, a killed
# member would never expire.
SESSION_MS = 6000
CONSUMER = "consumer"
# Allows for broker failover and client rebalances.
TIMEOUT_S = 120

checks = Checks("rolling", members={"nargs": "+", "metavar": "NAME=COMMAND"})
commands = dict(member.split("=", 1) for member in checks.args.members)
SETTINGS = {"bootstrap.servers": checks.bootstrap, **LIBRDKAFKA}
started = []


class Reader(Member):
    """A member that tracks the lowest offset it may read in each newly assigned partition."""

    def __init__(self, group, client):
        # The committed offsets when its last command was sent, and when its last completed command
        # was sent.
        self.group, self.client, self.sent, self.completed = group, client, {}, {}
        self.next = {}
        super().__init__(commands[client], checks.bootstrap, sys.stderr)
        started.append(self)

    def send_command(self, *command):
        self.sent = dict(self.group.committed)
        return super().send_command(*command)

    def take(self, kind, *words):
        had = set(self.assigned)
        super().take(kind, *words)
        if kind == "assigned":
            # The assignment came after its last response, so it must see everything committed
            # before that command.
            self.next |= {p: self.completed.get(p, 0) for p in set(self.assigned) - had}
        elif kind == "record":
            partition, offset = self.records.pop()
            self.group.seen[partition].add(offset)
            if offset < self.next.get(partition, 0):
                self.group.again.append((self.client, partition, offset, self.next[partition]))
            self.next[partition] = offset + 1
        elif kind not in ("revoked", "lost"):
            self.completed = self.sent


class Group:
    def __init__(self, name, clients, classic):
        self.name, self.clients, self.classic = f"{checks.topic}-{name}", clients, classic
        self.members, self.committed, self.rejected = [None] * MEMBERS, {}, 0
        self.seen, self.again, self.wrong = [set() for _ in range(PARTITIONS)], [], []

    def live(self):
        title = self.name.removeprefix(f"{checks.topic}-")
        admin = AdminClient(SETTINGS)
        admin.create_topics([NewTopic(self.name, PARTITIONS)])[self.name].result(TIMEOUT_S)
        writer = Writer(checks.bootstrap, self.name, PARTITIONS, RECORDS_PER_S, lambda *words: self.wrong.append(words))
        writer.start()
        with checks.check(f"{title}: three members of the classic protocol read, by {self.classic}"):
            for at in range(MEMBERS):
                self.join(at, self.classic)
            self.settle(ConsumerGroupType.CLASSIC)
        with checks.check(f"{title}: one after another leaves or is killed, and returns by the consumer protocol"):
            self.replace_all(CONSUMER, ConsumerGroupType.CONSUMER)
        with checks.check(f"{title}: and back"):
            self.replace_all(self.classic, ConsumerGroupType.CLASSIC)
        ends = writer.stop()
        with checks.check(f"{title}: every record was read"):
            assert not self.wrong, self.wrong[0]
            self.wait("all is committed", lambda: [self.committed.get(p, 0) for p in range(PARTITIONS)] == ends)
            missing = [(p, o) for p, end in enumerate(ends) for o in range(end) if o not in self.seen[p]]
            assert not missing, f"{len(missing)} of {sum(ends)} are missing, one is {missing[0]}"
        with checks.check(f"{title}: nothing that was committed was read again"):
            assert not self.again, f"{len(self.again)} times; client, partition, offset, and expected start offset: {self.again[0]}"
        print(f"     {sum(ends)} records, {self.rejected} rejected commits", flush=True)
        for member in filter(None, self.members):
            member.kill()

    def join(self, at, strategy):
        self.members[at] = member = Reader(self, self.clients[at % len(self.clients)])
        member.strategy = strategy
        member.send_command("join", self.name, self.name, strategy, "-", SESSION_MS)

    def replace_all(self, strategy, kind):
        for at, member in enumerate(self.members):
            if at != 1:
                try:
                    member.send_command("leave")
                except CommandError:
                    pass  # its broker is down, and the group notices when its session expires
            member.kill()
            self.join(at, strategy)
            self.wait(f"member {at + 1} reads", lambda: self.members[at].next and self.whole())
        self.settle(kind)

    def settle(self, kind):
        self.wait(f"it is {kind}", lambda: self.whole() and self.kind() == kind)

    def whole(self):
        """Whether each partition has one reader, and each reader at least one partition."""
        return sorted(p for m in self.members for p in m.assigned) == list(range(PARTITIONS)) and all(m.assigned for m in self.members)

    def kind(self):
        # A client that has lost a broker may never reconnect to it.
        admin = AdminClient(SETTINGS)
        listed = admin.list_consumer_groups(request_timeout=10).result()
        return next((group.type for group in listed.valid if group.group_id == self.name), None)

    def wait(self, what, condition):
        """Waits while all members keep committing."""
        def done():
            self.commit()
            return condition()

        wait_until(lambda: f"{what}; members have {[m.assigned for m in self.members]}, committed is {self.committed}", done, interval_s=0.1)

    def commit(self):
        for at, member in enumerate(self.members):
            if member is None:
                continue
            if member.errors:
                # The member left after an error that its client leaves to the application.
                print(f"     {member.client} left: {' '.join(member.errors[0])}", flush=True)
                member.kill()
                self.join(at, member.strategy)
                continue
            try:
                for partition, offset in member.query_offsets("commit", "sync").items():
                    self.committed[partition] = max(offset, self.committed.get(partition, 0))
            except CommandError:
                # Its partitions were reassigned, or its broker is down.
                self.rejected += 1


# Stops all child processes however this program exits.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
try:
    for client in commands:
        # Apache Kafka does not migrate a group whose assignor uses user data, as librdkafka's
        # cooperative assignor does.
        Group(client, [client], "range" if client == "confluent-kafka" else "cooperative-sticky").live()
    if len(commands) > 1:
        Group("mixed", list(commands), "range").live()
finally:
    for member in started:
        if member.process.poll() is None:
            member.kill()
checks.finish()
