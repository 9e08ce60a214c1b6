"""Tests consumer groups of third-party clients. With one client, it tests a group's lifecycle from
three members to none, using that client's admin calls. With several, it tests mixed groups. Each
NAME=COMMAND starts a member of that client (see member_process.py)."""

import signal
import sys
import time
from dataclasses import dataclass
from unittest.mock import ANY

import sample
from checks import Checks, equal
from leat_tools.wait import wait_until
from member_process import WAIT, Member, CommandError, offsets_of

PARTITIONS = 6
# The minimum that brokers allow by default.
SESSION_MS = 6000


@dataclass
class Client:
    """A client's capabilities. Its lifecycle test uses the first strategy."""

    strategies: list
    static: bool = True
    # If false, it auto-commits periodically and cannot seek.
    commits: bool = True
    # If false, a fenced member finds out at its next commit.
    reports_fencing: bool = True
    # Whether a fenced member rejoins unaware, so that the two instances fence each other forever.
    rejoins_when_fenced: bool = False
    # Its name for the fencing error.
    fenced: str = "FENCED_INSTANCE_ID"
    # Whether its admin client can delete committed offsets.
    deletes_offsets: bool = True
    # Whether its admin client can delete groups.
    deletes_groups: bool = True
    # The client that inspects its groups, if it has no admin calls for that.
    admin: str = None


JAVA = Client(["cooperative-sticky", "range", "roundrobin", "sticky"])
CLIENTS = {
    "java": JAVA,
    "java-3.9": JAVA,
    "java-2.8": JAVA,
    "confluent-kafka": Client(["cooperative-sticky", "range", "roundrobin"], deletes_offsets=False),
    "kafka-python": Client(["cooperative-sticky", "range", "roundrobin", "sticky"], reports_fencing=False),
    "franz-go": Client(["cooperative-sticky", "range", "roundrobin", "sticky"]),
    "kafkajs": Client(["RoundRobinAssigner"], static=False, deletes_offsets=False),
    "aiokafka": Client(["range", "roundrobin", "sticky"], rejoins_when_fenced=True, fenced="CommitFailedError",
                       deletes_offsets=False, deletes_groups=False),
    "sarama": Client(["cooperative-sticky", "range", "roundrobin", "sticky"]),
    "kafka-go": Client(["range", "roundrobin"], static=False),
    "rdkafka": Client(["cooperative-sticky", "range", "roundrobin"], deletes_offsets=False),
    # Its admin client only creates and deletes topics. It does not expose librdkafka's fatal error
    # message.
    "node-rdkafka": Client(["cooperative-sticky", "range", "roundrobin"], fenced="_FATAL", admin="confluent-kafka",
                           deletes_offsets=False),
    "leat": Client(["cooperative-sticky", "range", "roundrobin", "sticky"]),
    "kcat": Client(["range"], commits=False, admin="confluent-kafka", deletes_offsets=False),
}
# The clients that share a group, and their strategy.
MIXED = [
    ("range", ["java", "confluent-kafka", "kafka-python"]),
    ("range", ["kcat", "franz-go", "java-2.8"]),
    ("cooperative-sticky", ["java", "confluent-kafka", "franz-go"]),
    ("range", ["aiokafka", "kafka-go", "sarama"]),
    ("cooperative-sticky", ["sarama", "confluent-kafka", "java"]),
    # The first member to join computes the assignment until it leaves.
    ("range", ["leat", "java", "confluent-kafka"]),
    ("roundrobin", ["confluent-kafka", "leat", "java"]),
    ("sticky", ["java", "leat", "franz-go"]),
    ("cooperative-sticky", ["leat", "confluent-kafka", "java"]),
]

checks = Checks("groups", members={"nargs": "+", "metavar": "NAME=COMMAND", "help": f"of {', '.join(CLIENTS)}"})
check, started = checks.check, []
commands = dict(member.split("=", 1) for member in checks.args.members)


# Transient errors, which some clients propagate and some admin clients cache.
TRANSIENT = {"NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS", "BROKER_TRANSPORT_FAILURE",
           "_TRANSPORT", "_TIMED_OUT", "REQUEST_TIMED_OUT", "NOT_LEADER_OR_FOLLOWER", "NOT_LEADER_FOR_PARTITION",
           "LEADER_NOT_AVAILABLE", "_NOENT", "FENCED_LEADER_EPOCH", "REBALANCE_IN_PROGRESS", "DESTROY_BROKER", "_DESTROY_BROKER",
           "NodeNotReadyError", "KafkaConnectionError", "KafkaJSConnectionError", "OFFSET_NOT_AVAILABLE",
           "UNKNOWN_PARTITION", "_UNKNOWN_PARTITION", "TimeoutError", "UnknownBrokerIdError"}
# Transient errors of clients that have no name for them.
LOST = ("connection refused", "connection reset", "broken pipe", "EOF", "an unexpected server error occurred", "BrokerTransportFailure",
        "closed the connection", "closed network connection")
# Admin and member commands that are safe to retry.
REPEATED = {"create", "delete", "list", "describe", "offsets", "ends", "set-offset", "delete-offset", "delete-group"}
RETRIED_COMMANDS = {"join", "commit", "seek"}


def is_transient(error):
    return isinstance(error, CommandError) and (error.name in TRANSIENT or any(text in str(error) for text in LOST))


class RetryingMember(Member):
    """A member that retries commands after a lost broker, as applications do."""

    def send_command(self, *command):
        for _ in range(10):
            try:
                return super().send_command(*command)
            except CommandError as error:
                if command[0] == "leave" and is_transient(error):
                    return []  # the process is gone, and the group notices when its session expires
                if command[0] not in RETRIED_COMMANDS or not is_transient(error):
                    raise
                time.sleep(0.5)
        return super().send_command(*command)


def start(client):
    member = RetryingMember(commands[client], checks.bootstrap, sys.stderr)
    started.append(member)
    return member


class Admin:
    """A process that inspects groups. Some clients give up or exit after a lost broker, and are
    then restarted."""

    def __init__(self, client):
        self.client, self.member = client, start(client)

    def send_command(self, *command):
        for _ in range(10):
            try:
                return self.member.send_command(*command)
            except (CommandError, AssertionError) as error:
                gone = isinstance(error, AssertionError) and self.member.ended
                if command[0] not in REPEATED or not (gone or is_transient(error)):
                    raise
                time.sleep(1)
                self.member.kill()
                self.member = start(self.client)
        return self.member.send_command(*command)

    def query_offsets(self, *command):
        return offsets_of(self.send_command(*command))


class Topic:
    """A topic in which record i is in partition i % PARTITIONS, one second after the previous
    record."""

    def __init__(self, admin, name):
        self.admin, self.name, self.written = admin, name, 0

    def create(self):
        self.change("ALREADYEXISTS", "create", self.name, PARTITIONS)

    def delete(self):
        self.change("UNKNOWNTOPIC", "delete", self.name)

    def change(self, done, *command):
        """A client retries if a broker is killed before it responds, so the change may already be
        applied."""
        try:
            self.admin.send_command(*command)
        except CommandError as error:
            if not (sample.KILLS and done in error.name.upper().replace("_", "")):
                raise

    def write(self, count, codec="none"):
        """Writes more records and returns them as (partition, offset)."""
        first, self.written = self.written, self.written + count
        equal(self.admin.send_command("write", self.name, PARTITIONS, first, self.written, codec), [str(count)], "what was written")
        return {(i % PARTITIONS, i // PARTITIONS) for i in range(first, self.written)}

    def ends(self):
        return self.admin.query_offsets("ends", self.name, PARTITIONS)

    def at_or_after(self, i):
        """Returns each partition's first offset at or after the timestamp of record i."""
        return {p: next(j for j in range(i, self.written) if j % PARTITIONS == p) // PARTITIONS for p in range(PARTITIONS)}

    @staticmethod
    def time_of(i):
        return sample.EPOCH_MS + 1000 * i


def join(member, group, topic, strategy, instance="-", session_ms=SESSION_MS):
    member.send_command("join", group, topic.name, strategy, instance, session_ms)


def spread(*members):
    """Waits until all partitions are assigned, about evenly."""
    def so():
        counts = [len(m.assigned) for m in members]
        return sorted(p for m in members for p in m.assigned) == list(range(PARTITIONS)) and max(counts) - min(counts) <= 1

    wait_until(lambda: f"all partitions spread, but {[(m.assigned, m.errors) for m in members]}", so)


def read(records, *members):
    """Waits until the members together have received all these records."""
    def missing():
        return records - {r for m in members for r in m.records}

    wait_until(lambda: f"{len(missing())} records are missing, one is {min(missing())}", lambda: not missing())


def described(admin, group):
    """Returns the lowercase state, the strategy, and each member's partitions, sorted."""
    state, strategy, *members = admin.send_command("describe", group)
    # kafka-go does not report the strategy.
    strategy = ANY if strategy == "?" else strategy
    return state.lower().replace("_", ""), strategy, sorted([int(p) for p in m.split(",")] for m in members)


def settled(admin, group, strategy, *members):
    """Waits until the group is described as stable, with the assignments that the members
    report."""
    wait_until(lambda: f"{described(admin, group)}, the members have {[m.assigned for m in members]}",
               lambda: described(admin, group) == ("stable", strategy, sorted(m.assigned for m in members)))


def still(member, seconds=2):
    """Waits until a member's assignment stops changing, and returns the number of changes. A
    cooperative group looks stable between two rebalances, the last of which changes nothing."""
    while True:
        count = len(member.changes)
        time.sleep(seconds)
        if len(member.changes) == count:
            return count


def assert_rejected(name, member, *command):
    try:
        member.send_command(*command)
    except CommandError as error:
        equal(error.name, name, "the error")
        return
    raise AssertionError(f"no {name}")


class Lifecycle:
    """Tests one group from its first members to its deletion, then the other strategies, then
    static members."""

    def __init__(self, name):
        self.name, self.client = name, CLIENTS[name]
        self.group, self.strategy = f"{checks.topic}-{name}", self.client.strategies[0]
        self.admin = Admin(self.client.admin or name)
        self.topic = Topic(self.admin, self.group)
        self.a, self.b, self.c = (start(name) for _ in range(3))
        self.read_uncommitted = set()

    def live(self):
        self.begins()
        self.commits()
        self.one_leaves()
        self.one_is_killed()
        self.restarts()
        self.ends()
        for strategy in self.client.strategies[1:]:
            self.shortly(strategy)
        if self.client.static:
            self.static()
        with check("delete the topic"):
            self.topic.delete()

    def join(self, member):
        join(member, self.group, self.topic, self.strategy)

    def offsets(self):
        return self.admin.query_offsets("offsets", self.group)

    def read(self, records, *members):
        """Waits until these records are read. Auto-committing members must each read their assigned
        partitions, so that their positions pass the records. Otherwise any member counts, because a
        new owner starts at the committed offset."""
        if self.client.commits:
            for member in members:
                read({r for r in records if r[0] in member.assigned}, member)
        read(records, *members)

    def begins(self):
        members, records = (self.a, self.b, self.c), set()
        with check("create a topic, write with each codec"):
            self.topic.create()
            for codec in sample.CODECS:
                records |= self.topic.write(60, codec)
        with check(f"three members by {self.strategy}: two partitions each, and every record is read"):
            for member in members:
                self.join(member)
            spread(*members)
            self.read(records, *members)
        with check("the admin lists and describes the group: stable, with its assignments"):
            # Older Java admin clients omit the groups of a broker that is down.
            wait_until(lambda: "it is not listed", lambda: self.group in self.admin.send_command("list"), WAIT if sample.KILLS else 0)
            settled(self.admin, self.group, self.strategy, *members)

    def commits(self):
        members = (self.a, self.b, self.c)
        with check("commit, sync and async: the admin sees the offsets, and no lag"):
            ends = self.topic.ends()
            for member, how in zip(members, ("sync", "async", "sync")):
                if not self.client.commits:
                    member.send_command("commit", how)
                    continue
                # Repeated, because after an eager rebalance a member may reread from its committed
                # offset. Partitions may also move while brokers are killed.
                def all_read():
                    return member.query_offsets("commit", how) == {p: ends[p] for p in member.assigned}

                wait_until(lambda: f"commits of {member.assigned}, which end at {ends}", all_read)
            wait_until(self.offsets, lambda: self.offsets() == ends)
        with check("lag: what is read and not committed"):
            more = self.topic.write(60)
            self.read(more, *members)
            if self.client.commits:
                self.read_uncommitted = more
                ends, offsets = self.topic.ends(), self.offsets()
                equal({p: ends[p] - offsets[p] for p in ends}, {p: 10 for p in range(PARTITIONS)}, "the lag")

    def is_emptied(self):
        """A member that lost its broker while leaving is removed when its session expires."""
        wait_until(lambda: described(self.admin, self.group), lambda: described(self.admin, self.group)[0] == "empty")

    def uncommitted(self, member):
        return {r for r in self.read_uncommitted if r[0] in member.assigned}

    def one_leaves(self):
        with check("one leaves: two share, what it had not committed is read again"):
            stay = [(m, set(m.assigned), len(m.changes)) for m in (self.a, self.b)]
            again = self.uncommitted(self.c)
            self.c.send_command("leave")
            spread(self.a, self.b)
            read(again, self.a, self.b)
            # A member that lost the coordinator may have rejoined without its partitions.
            if self.strategy.startswith("cooperative") and not sample.KILLS:
                for member, had, mark in stay:
                    assert had <= set(member.assigned), f"{had} became {member.assigned}"
                    assert not [e for e in member.changes[mark:] if e[0] == "revoked"], "something was taken that had to stay"

    def one_is_killed(self):
        with check("one is killed: when its session expires, the other owns and reads all partitions"):
            again, mark = self.uncommitted(self.b), len(self.a.records)
            self.b.kill()
            more = self.topic.write(60)
            spread(self.a)
            read(more | again, self.a)
            assert again <= set(self.a.records[mark:]), "it did not read again what the other had not committed"

    def restarts(self):
        with check("restart from the commit: what is new, and nothing else"):
            def through():
                self.a.send_command("commit", "sync")
                return self.offsets() == self.topic.ends()

            wait_until(self.offsets, through)
            self.a.send_command("leave")
            more = self.topic.write(60)
            self.c.records.clear()
            self.join(self.c)
            spread(self.c)
            read(more, self.c)
            equal(sorted(self.c.records), sorted(more), "what it read")
        if not self.client.commits:
            return
        with check("seek by timestamp within the group"):
            self.c.records.clear()
            found = self.topic.at_or_after(100)
            equal(self.c.query_offsets("seek", self.topic.time_of(100)), found, "the offsets found")
            read({(p, o) for p, end in self.topic.ends().items() for o in range(found[p], end)}, self.c)
            assert min(o for p, o in self.c.records if p == 0) == found[0], "it read what is before"

    def ends(self):
        if self.client.deletes_groups:
            with check("a group with members is not deleted: NON_EMPTY_GROUP"):
                assert_rejected("NON_EMPTY_GROUP", self.admin, "delete-group", self.group)
        if self.client.deletes_offsets:
            with check("offsets of a subscribed topic are not deleted: GROUP_SUBSCRIBED_TO_TOPIC"):
                assert_rejected("GROUP_SUBSCRIBED_TO_TOPIC", self.admin, "delete-offset", self.group, self.topic.name, 0)
        with check("the last leaves: the group is empty, its offsets stay"):
            self.c.send_command("leave")
            self.is_emptied()
            equal(sorted(self.offsets()), list(range(PARTITIONS)), "partitions with an offset")
        with check("the admin sets an offset: a member starts there"):
            # kafkajs joins the group to do this, and reports success if it has just lost the
            # coordinator.
            wait_until(self.offsets, lambda: self.sets_offset(3, 7) or not sample.KILLS)
            equal(self.offsets()[3], 7, "offset")
            self.a.records.clear()
            self.join(self.a)
            wait_until(lambda: self.a.records, lambda: (3, 7) in self.a.records)
            equal(min(o for p, o in self.a.records if p == 3), 7, "first offset")
            self.a.send_command("leave")
            self.is_emptied()
        if self.client.deletes_offsets:
            with check("the admin deletes an offset: the others stay"):
                self.admin.send_command("delete-offset", self.group, self.topic.name, 0)
                equal(sorted(self.offsets()), list(range(1, PARTITIONS)), "partitions with an offset")
        if self.client.deletes_groups:
            with check("delete the group: gone from the list, and again: GROUP_ID_NOT_FOUND"):
                try:
                    self.admin.send_command("delete-group", self.group)
                except CommandError as error:
                    # A killed coordinator may have applied the first attempt.
                    if not (sample.KILLS and error.name == "GROUP_ID_NOT_FOUND"):
                        raise
                assert self.group not in self.admin.send_command("list")
                assert_rejected("GROUP_ID_NOT_FOUND", self.admin, "delete-group", self.group)

    def sets_offset(self, partition, offset):
        self.is_emptied()
        self.admin.send_command("set-offset", self.group, self.topic.name, partition, offset)
        return self.offsets()[partition] == offset

    def shortly(self, strategy):
        with check(f"three members by {strategy}, one leaves"):
            group = f"{self.group}-{strategy}"
            if self.b.process.poll() is not None:
                self.b = start(self.name)
            for member in (self.a, self.b, self.c):
                join(member, group, self.topic, strategy)
            spread(self.a, self.b, self.c)
            equal(described(self.admin, group)[1], strategy, "the strategy")
            self.c.send_command("leave")
            spread(self.a, self.b)
            for member in (self.a, self.b):
                member.send_command("leave")

    def is_rejected(self, member):
        try:
            member.send_command("commit", "sync")
        except CommandError as error:
            return error.name == self.client.fenced
        return False

    def static(self):
        """Tests members with group.instance.id. Their sessions are long, so no change is caused by
        a missed heartbeat."""
        group, one, two, again, twin = f"{self.group}-static", *(start(self.name) for _ in range(4))

        def join_as(instance, member):
            join(member, group, self.topic, self.strategy, instance, 30_000)

        with check("static members: one is killed and regains its partitions, the other notices nothing"):
            join_as("one", one)
            join_as("two", two)
            spread(one, two)
            settled(self.admin, group, self.strategy, one, two)
            mark = still(two)
            had = list(one.assigned)
            one.kill()
            join_as("one", again)
            wait_until(lambda: f"it had {had}, it has {again.assigned}", lambda: again.assigned == had)
            equal(two.changes[mark:], [], "what the other noticed")
            settled(self.admin, group, self.strategy, again, two)
        with check("a second member of the same instance id fences the first: FENCED_INSTANCE_ID"):
            mark = len(again.changes)
            if self.client.rejoins_when_fenced:
                # Otherwise the first could rejoin between the twin's JoinGroup and SyncGroup, and fence the twin.
                with again.paused():
                    join_as("one", twin)
                    wait_until(lambda: f"it had {had}, the twin got {twin.changes} and reported {twin.errors}",
                               lambda: ("assigned", had) in twin.changes)
                wait_until(lambda: "nothing happened to the first", lambda: again.changes[mark:] or self.is_rejected(again))
                return
            join_as("one", twin)
            wait_until(lambda: f"it had {had}, the twin has {twin.assigned}", lambda: twin.assigned == had)
            if self.client.reports_fencing:
                # Some clients also report a lost broker.
                wait_until(lambda: f"it has {again.assigned} and reported {again.errors}",
                           lambda: self.client.fenced in [name for name, *_ in again.errors])
            else:
                assert_rejected(self.client.fenced, again, "commit", "sync")


def mixed(strategy, names):
    group = f"{checks.topic}-{strategy}-{names[0]}"
    admin, members = Admin("java"), [start(name) for name in names]
    topic = Topic(admin, group)
    with check(f"{', '.join(names)} in one group by {strategy}: partitions are spread, every record is read"):
        topic.create()
        records = topic.write(120)
        for member in members:
            join(member, group, topic, strategy)
        spread(*members)
        read(records, *members)
        settled(admin, group, strategy, *members)
    for gone, name in zip(list(members[:2]), names):
        with check(f"{name} leaves: the others have its partitions"):
            members.remove(gone)
            gone.send_command("leave")
            spread(*members)
            read(topic.write(60), *members)
    with check("delete the topic"):
        topic.delete()


if not set(commands) <= set(CLIENTS):
    sys.exit(f"unknown: {set(commands) - set(CLIENTS)}")
# Stops all child processes however this program exits.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
try:
    if len(set(commands) - {CLIENTS[c].admin for c in commands}) == 1:
        Lifecycle(next(iter(commands))).live()
    else:
        for strategy, names in MIXED:
            if set(names) <= set(commands):
                mixed(strategy, names)
finally:
    for member in started:
        if member.process.poll() is None:
            member.kill()
checks.finish()
