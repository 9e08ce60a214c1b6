"""Consumer groups whose members come and go. They get every event at least once, and their commits never rewind."""

import json
import threading

from confluent_kafka import TopicPartition

from .model import LANES, Delivery, Violation
from .transactions import Events
from .workload import REQUEST_TIMEOUT_S, Workload, poll


class Group:
    def __init__(self, protocol: str, events: Events) -> None:
        self.protocol, self.events, self.lock = protocol, events, threading.Lock()
        self.delivery, self.acknowledged = Delivery(allows_duplicates=True), dict[int, int]()


class Member(Workload):
    interval_s = 5

    def __init__(self, group: Group, number: int) -> None:
        super().__init__(f"{group.protocol}-member-{number}", group.events.brokers)
        self.group, self.topic = group, group.events.name

    def connect(self) -> None:
        self.member = self.consumer({"group.id": self.group.protocol, "group.protocol": self.group.protocol, "auto.offset.reset": "earliest"})
        acknowledged = self.group.acknowledged.copy()
        for stored in self.member.committed([TopicPartition(self.topic, lane) for lane in range(LANES)], REQUEST_TIMEOUT_S):
            if stored.error:
                raise OSError(stored.error)
            if stored.offset < acknowledged.get(stored.partition, stored.offset):
                raise Violation(f"{stored} is behind the acknowledged commits {acknowledged}")
        self.member.subscribe([self.topic])

    def step(self) -> None:
        group, has_records = self.group, False
        for message in poll(self.member):
            row, has_records = json.loads(message.value()), True
            with group.lock:
                group.delivery.add(row["id"], row["amount"])
        if has_records:
            commits = self.member.commit(asynchronous=False)
            group.acknowledged.update({at.partition: at.offset for at in commits if not at.error and at.offset >= 0})
            self.checked(group.delivery.next - self.checks)
            if self.rng.random() < 0.06:
                self.disconnect()

    def backlog(self) -> str | None:
        return str(self.group.delivery) if self.group.delivery.next < self.group.events.end else None
