"""Generates the input: persons who register, open auctions and bid, in the proportion 1:3:46.

No two events have the same time, and no two bids for an auction the same price. The queries' final
results therefore do not depend on how an engine interleaves the partitions."""

import json
import random
import string
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path

from ...cache import stamped

PARTITIONS = 4
PERSON, AUCTION, BID, END = range(4)
CYCLE = [PERSON] + 3 * [AUCTION] + 46 * [BID]
# One event per millisecond, from 15 seconds before a midnight, so that a small input has two days.
START_MS = 1_735_775_985_000
# Events are shuffled within blocks of this size, which is well below the watermark's delay.
DISORDER_MS = 200
# The events that end the input are this long after the others, and close every window.
END_AFTER_MS = 60_000

ACTIVE_PERSONS, ACTIVE_AUCTIONS = 1000, 100
# One in this many persons or auctions is hot, until the next one is created.
HOT_INTERVAL = 100
# References reach this many ids ahead, so that either side of a join can arrive first.
IDS_AHEAD = 10
AUCTION_MS_MAX = 3500
PARTNERS = LABELS = 10_000

NAMES = ["Ada", "Bo", "Cem", "Dina", "Eva", "Femi", "Gus", "Hana", "Ivo", "Jun"]
SURNAMES = ["Abara", "Berg", "Costa", "Dahl", "Endo", "Frey", "Gill", "Haas"]
PLACES = [("Bangor", "ME"), ("Keene", "NH"), ("Barre", "VT"), ("Salem", "MA"), ("Newport", "RI"), ("Mystic", "CT")]
LARGE_CHANNELS = ["Web", "Phone", "Tablet", "Newsletter"]


@dataclass(frozen=True)
class Input:
    """Files in the format of `leat produce --input records`."""

    events_file: Path
    labels_file: Path
    bids: int


def timestamp(ms: int) -> str:
    return (datetime(1970, 1, 1) + timedelta(milliseconds=ms)).isoformat(" ", "milliseconds")


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.letters = "".join(self.random.choices(string.ascii_lowercase, k=1 << 16))
        self.persons = self.auctions = 0
        self.prices: set[tuple[int, int]] = set()
        self.large_channels = [(name, self.url()) for name in LARGE_CHANNELS]
        # A tenth of the partners' URLs lack the id.
        self.partners = [(f"partner-{n}", self.url() + (f"&partner={n}" if n % 10 else "")) for n in range(PARTNERS)]

    def text(self, shortest: int, longest: int) -> str:
        start = self.random.randrange(len(self.letters) - longest)
        return self.letters[start : start + self.random.randint(shortest, longest)]

    def url(self) -> str:
        return f"https://auctions.example/{self.text(3, 6)}/{self.text(3, 6)}/{self.text(3, 6)}/lot?view=1"

    def price(self) -> int:
        return round(10 ** self.random.uniform(2, 8))

    def reference(self, count: int, active: int, hot_share: float) -> int:
        """The id of the hot one of `count` persons or auctions, or of a recent one."""
        if self.random.random() < hot_share:
            return (count - 1) // HOT_INTERVAL * HOT_INTERVAL + 1
        return self.random.randint(max(1, count - active), count + IDS_AHEAD)

    def person(self, ms: int) -> dict[str, object]:
        self.persons += 1
        city, state = self.random.choice(PLACES)
        return {
            "id": self.persons, "name": f"{self.random.choice(NAMES)} {self.random.choice(SURNAMES)}",
            "email": f"{self.text(4, 8)}@{self.text(4, 6)}.example", "card": f"{self.random.randrange(10**16):016}",
            "city": city, "state": state, "ts": timestamp(ms), "padding": self.text(110, 170),
        }

    def auction(self, ms: int) -> dict[str, object]:
        self.auctions += 1
        first_price = self.price()
        return {
            "id": self.auctions, "item": self.text(5, 20), "description": self.text(20, 100), "first_price": first_price,
            "reserve": first_price + self.price(), "ts": timestamp(ms), "expires": timestamp(ms + self.random.randint(1, AUCTION_MS_MAX)),
            "seller": self.reference(self.persons, ACTIVE_PERSONS, 0.75), "category": self.random.randint(1, 5),
            "padding": self.text(300, 450),
        }

    def bid(self, ms: int) -> dict[str, object]:
        auction, price = self.reference(self.auctions, ACTIVE_AUCTIONS, 0.5), self.price()
        while (auction, price) in self.prices:
            price += 1
        self.prices.add((auction, price))
        channel, url = self.random.choice(self.large_channels if self.random.random() < 0.5 else self.partners)
        return {
            "auction": auction, "bidder": self.reference(self.persons, ACTIVE_PERSONS, 0.75), "price": price,
            "channel": channel, "url": url, "ts": timestamp(ms), "padding": self.text(55, 85),
        }

    def events(self, count: int) -> Iterator[tuple[int, int, dict[str, object]]]:
        """Yields the time, kind and row of each event, in arrival order."""
        create = {PERSON: self.person, AUCTION: self.auction, BID: self.bid}
        for first in range(0, count, DISORDER_MS):
            kinds = [(START_MS + n, CYCLE[n % len(CYCLE)]) for n in range(first, min(first + DISORDER_MS, count))]
            block = [(ms, kind, create[kind](ms)) for ms, kind in kinds]
            self.random.shuffle(block)
            yield from block
        end_ms = START_MS + count + END_AFTER_MS
        for _ in range(PARTITIONS):
            yield end_ms, END, {"ts": timestamp(end_ms)}


def write(events_file: Path, labels_file: Path, count: int, seed: int) -> int:
    """Returns the number of bids."""
    bids = 0
    with events_file.open("w") as file:
        for n, (ms, kind, row) in enumerate(Generator(seed).events(count)):
            field = {PERSON: "person", AUCTION: "auction"}.get(kind, "bid")
            event = {"kind": kind, "person": None, "auction": None, "bid": None, field: row}
            line = compact({"partition": n % PARTITIONS, "timestamp": ms, "value": compact(event)}) + "\n"
            file.write(line)
            bids += kind == BID
    labels = "".join(
        compact({"timestamp": START_MS - 1, "key": compact({"id": n}), "value": compact({"id": n, "label": f"label-{n}"})}) + "\n"
        for n in range(LABELS))
    labels_file.write_text(labels)
    return bids


def generate(directory: Path, count: int, seed: int) -> Input:
    """Reuses the files if the directory already has them."""
    events_file, labels_file, summary = (directory / f"nexmark-{count}-{name}" for name in ("events.jsonl", "labels.jsonl", "summary.json"))
    with stamped(events_file, Path(__file__), str(seed)) as is_stale:
        if is_stale:
            summary.write_text(json.dumps(write(events_file, labels_file, count, seed)))
    return Input(events_file, labels_file, json.loads(summary.read_text()))
