"""Calculates each exercise's expected.jsonl from its data.jsonl, without Leat.

Run it in this directory. A line is a record of a topic; for a table, the last one with that key.
"""

import json
import math
import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from datetime import datetime, timezone
from itertools import combinations, pairwise, takewhile
from typing import Any

MINUTE = 60_000
HOUR = 60 * MINUTE

Row = dict[str, Any]
# A record's topic, key and value.
Result = tuple[str, Row | str | None, Row]


def millis(text):
    moment = datetime.fromisoformat(text.replace("Z", "+00:00"))
    return round(moment.replace(tzinfo=moment.tzinfo or timezone.utc).timestamp() * 1000)


def civil(ms):
    return datetime.fromtimestamp(ms / 1000, timezone.utc).strftime("%Y-%m-%d %H:%M:%S.") + f"{ms % 1000:03}"


def windows(ms, size, advance):
    """Returns the windows [start, end) that contain a time."""
    start = ms - ms % advance
    while start + size > ms:
        yield start, start + size
        start -= advance


def word_count(rows):
    words = [(word, millis(row["at"])) for row in rows for word in re.split("[^a-z]+", row["line"].lower()) if word]
    total, tumbling, hopping = defaultdict(int), defaultdict(int), defaultdict(int)
    for word, at in words:
        total[word] += 1
        for window in windows(at, MINUTE, MINUTE):
            tumbling[word, window] += 1
        for window in windows(at, 3 * MINUTE, MINUTE):
            hopping[word, window] += 1
    for word, seen in total.items():
        yield "word_counts", word, {"seen": seen}
    for topic, counts in ("words_by_minute", tumbling), ("words_by_three_minutes", hopping):
        for (word, (start, end)), seen in counts.items():
            yield topic, {"word": word, "window_start": start, "window_end": end}, {"seen": seen}


def sales(rows):
    """One partition: a sale is late if an earlier record is a minute or more past its window's end."""
    watermark, sums = -math.inf, defaultdict(list)
    for row in rows:
        at = millis(row["sold_at"])
        ((start, end),) = windows(at, 5 * MINUTE, 5 * MINUTE)
        if end <= watermark:
            yield "sales_by_category-late", None, row
        else:
            sums[row["category"], start, end].append(row["amount"])
        watermark = max(watermark, at - MINUTE)
    for (category, start, end), amounts in sums.items():
        key = {"category": category, "window_start": civil(start), "window_end": civil(end)}
        yield "sales_by_category", key, {"total": math.fsum(amounts), "sales": len(amounts), "largest": max(amounts)}


def sessions(rows):
    by_user = defaultdict(list)
    for order, row in enumerate(rows):
        by_user[row["user"]].append((row["at"], order, row["page"]))
    for user, views in by_user.items():
        visits = []
        for view in sorted(views):
            if visits and view[0] - visits[-1][-1][0] <= 30 * MINUTE:
                visits[-1].append(view)
            else:
                visits.append([view])
        for visit in visits:
            first, last = visit[0][0], visit[-1][0]
            path = [page for _, _, page in sorted(visit, key=lambda view: view[1])]
            yield "sessions", {"user": user, "window_start": first, "window_end": last}, {
                "views": len(path),
                "pages": len(set(path)),
                "path": path,
                "duration_s": (last - first) // 1000,
            }


def fraud(rows):
    used = defaultdict(list)
    for row in rows:
        for window in windows(millis(row["at"]), 10 * MINUTE, 5 * MINUTE):
            used[row["card"], window].append(row)
    for (card, (start, end)), payments in used.items():
        cities = list(dict.fromkeys(payment["city"] for payment in payments if payment["city"] is not None))
        if len(cities) >= 3:
            total = math.fsum(payment["amount"] for payment in payments)
            key = {"card": card, "window_start": start, "window_end": end}
            yield "suspects", key, {"places": len(cities), "cities": cities, "total": total}


def iot(rows):
    minutes = defaultdict(list)
    for row in rows:
        device, celsius = row["device"], row["celsius"]
        if isinstance(celsius, str):
            yield "alarms-rejected", device, row
            yield "hot_minutes-rejected", device, row
            continue
        if celsius is not None and (celsius > 80 or (device == "freezer" and celsius > -5)):
            level = "critical" if celsius > 95 else "hot" if celsius > 80 else "thawing"
            yield "alarms", None, {"device": device, "celsius": celsius, "level": level}
        ((start, end),) = windows(row["at"], MINUTE, MINUTE)
        minutes[device, start, end].append(celsius)
    for (device, start, end), all_of in minutes.items():
        known = [celsius for celsius in all_of if celsius is not None]
        if known and math.fsum(known) / len(known) > 65:
            yield "hot_minutes", {"device": device, "window_start": start, "window_end": end}, {
                "mean": math.fsum(known) / len(known),
                "highest": max(known),
                "readings": len(known),
                "above": sum(celsius > 80 for celsius in known),
            }


def parcels(rows):
    by_parcel = defaultdict(list)
    for row in rows:
        if row["parcel"] is not None:
            by_parcel[row["parcel"]].append(row)
    for parcel, scans in by_parcel.items():
        yield "parcels", parcel, {
            "place": scans[-1]["place"],
            "status": [scan["status"] for scan in scans if scan.get("status")][-1],
            "sent_from": scans[0]["place"],
            "scans": len(scans),
        }


def anomalies(rows):
    """A reading is late if an earlier record is more than ten seconds newer."""
    newest, by_host = -math.inf, defaultdict(list)
    for row in rows:
        at = millis(row["at"])
        if at < newest - 10_000:
            yield "anomalies-late", row["host"], row
            yield "jumps-late", row["host"], row
        else:
            by_host[row["host"]].append((at, row["cpu"], row["memory"]))
        newest = max(newest, at)
    for host, readings in by_host.items():
        readings.sort()
        for place, (at, cpu, memory) in enumerate(readings):
            recent = [reading for reading in readings if at - 5 * MINUTE <= reading[0] <= at]
            cpu_mean = math.fsum(reading[1] for reading in recent) / len(recent)
            memory_mean = math.fsum(reading[2] for reading in recent) / len(recent)
            if cpu > 2 * cpu_mean or memory > memory_mean + 15:
                yield "anomalies", host, {
                    "at": civil(at),
                    "cpu": cpu,
                    "cpu_mean": cpu_mean,
                    "memory": memory,
                    "memory_mean": memory_mean,
                    "readings": len(recent),
                }
            before = readings[place - 1][2] if place else None
            if before is not None and memory - before > 20:
                yield "jumps", host, {"at": civil(at), "before": before, "after": memory}


def clicks(rows):
    """No profile changes or arrives after its click has timed out, so arrival order does not matter."""
    profiles = {}
    for name in "profiles", "late-profiles":
        with open(f"clicks/{name}.jsonl", encoding="utf-8") as lines:
            profiles.update((profile["id"], profile) for profile in map(json.loads, lines))
    for row in rows:
        profile = profiles.get(row["userid"], {"name": None, "city": None})
        of = {"click": row["click"], "url": row["url"], "name": profile["name"], "city": profile["city"]}
        yield "clicks_of_people", row["userid"], of
        if profile["name"] is None:
            yield "known_clicks-late", row["userid"], row
        elif row["url"].startswith("/shop"):
            yield "known_clicks", row["userid"], {"click": row["click"], "city": profile["city"].upper()}


def read(path: str) -> list[Row]:
    with open(path, encoding="utf-8") as lines:
        return [json.loads(line) for line in lines]


def top_products(rows: list[Row]) -> Iterator[Result]:
    hours: defaultdict[int, Counter[str]] = defaultdict(Counter)
    for row in rows:
        ((start, _),) = windows(millis(row["bought_at"]), HOUR, HOUR)
        hours[start][row["product"]] += row["quantity"]
    for start, sold in hours.items():
        ranking = sorted(sold, key=lambda product: (-sold[product], product))
        for place, product in enumerate(ranking[:3], 1):
            yield "top_products", None, {"window_start": civil(start), "place": place, "product": product, "sold": sold[product]}


def cart_conversion(rows: list[Row]) -> Iterator[Result]:
    paid_at = {checkout["cart_id"]: millis(checkout["paid_at"]) for checkout in read("cart-conversion/checkouts.jsonl")}
    hours: defaultdict[int, list[bool]] = defaultdict(list)
    for cart in rows:
        at = millis(cart["created_at"])
        is_paid = at <= paid_at.get(cart["cart_id"], math.inf) <= at + 30 * MINUTE
        if not is_paid:
            yield "abandoned_carts", None, cart | {"created_at": civil(at)}
        ((start, _),) = windows(at, HOUR, HOUR)
        hours[start].append(is_paid)
    for start, outcomes in hours.items():
        created, paid = len(outcomes), sum(outcomes)
        yield "conversion_by_hour", None, {"window_start": civil(start), "created": created, "paid": paid, "rate": paid / created}


def bought_together(rows: list[Row]) -> Iterator[Result]:
    baskets: defaultdict[int, set[str]] = defaultdict(set)
    for row in rows:
        baskets[row["order_id"]].add(row["product"])
    pairs = Counter(pair for basket in baskets.values() for pair in combinations(sorted(basket), 2))
    for (product, other), orders in sorted(pairs.items()):
        if orders >= 2:
            yield "bought_together", {"product": product, "other_product": other}, {"orders": orders}


def nearest_driver(rows: list[Row]) -> Iterator[Result]:
    def cell(row: Row) -> tuple[int, int]:
        return row["x"] // 1000, row["y"] // 1000

    positions = sorted(read("nearest-driver/positions.jsonl"), key=lambda position: millis(position["reported_at"]))
    latest = {position["driver"]: position for position in positions}
    for request in rows:
        candidates = [
            (math.hypot(position["x"] - request["x"], position["y"] - request["y"]), driver)
            for driver, position in latest.items()
            if position["available"] and cell(position) == cell(request)
        ]
        if candidates:
            distance, driver = min(candidates)
            yield "nearest_drivers", {"ride": request["ride"]}, {"driver": driver, "metres": round(distance)}


def histories(rows: list[Row], key: str, time: str) -> dict[str, list[Row]]:
    """Returns the rows of each key in order, with their time in milliseconds as `at`."""
    by_key: defaultdict[str, list[Row]] = defaultdict(list)
    for row in sorted(rows, key=lambda row: millis(row[time])):
        by_key[row[key]].append(row | {"at": millis(row[time])})
    return by_key


def card_testing(rows: list[Row]) -> Iterator[Result]:
    for card, charges in histories(rows, "card", "charged_at").items():
        for place, charge in enumerate(charges):
            at, amount = charge["at"], charge["amount"]
            small = takewhile(lambda earlier: earlier["amount"] < 5, reversed(charges[:place]))
            probes = sum(at - probe["at"] < 10 * MINUTE for probe in small)
            if probes >= 3 and amount >= 500:
                score = min(100, 10 * probes + int(amount / 20))
                yield "card_alerts", card, {"probes": probes, "amount": amount, "score": score, "charged_at": civil(at)}


def impossible_travel(rows: list[Row]) -> Iterator[Result]:
    def unit_vector(login: Row) -> tuple[float, float, float]:
        lat, lon = math.radians(login["lat"]), math.radians(login["lon"])
        return math.cos(lat) * math.cos(lon), math.cos(lat) * math.sin(lon), math.sin(lat)

    for account, logins in histories(rows, "account", "logged_in_at").items():
        for a, b in pairwise(logins):
            km = 2 * 6371 * math.asin(math.dist(unit_vector(a), unit_vector(b)) / 2)
            if km > 100 + 900 * (b["at"] - a["at"]) / HOUR:
                yield "impossible_trips", account, {
                    "origin": a["city"],
                    "destination": b["city"],
                    "km": round(km),
                    "minutes": (b["at"] - a["at"]) // MINUTE,
                    "logged_in_at": civil(b["at"]),
                }


def unpaid_order(rows: list[Row]) -> Iterator[Result]:
    for order, events in histories(rows, "order_id", "changed_at").items():
        due = events[0]["at"] + 30 * MINUTE
        statuses = Counter(event["status"] for event in events if event["at"] < due)
        if not statuses["paid"] and not statuses["cancelled"]:
            yield "unpaid_orders", order, {"declines": statuses["declined"], "due_at": civil(due)}


def silent_sensor(rows: list[Row]) -> Iterator[Result]:
    watermark = {"at": millis("2024-05-01 10:15:00")}
    for sensor, heartbeats in histories(rows, "sensor", "sent_at").items():
        for seen, following in pairwise([*heartbeats, watermark]):
            if following["at"] - seen["at"] >= 5 * MINUTE:
                yield "silent_sensors", sensor, {"battery": seen["battery"], "last_seen": civil(seen["at"])}


for directory, exercise in {
    "word-count": word_count,
    "sales": sales,
    "sessions": sessions,
    "fraud": fraud,
    "iot": iot,
    "parcels": parcels,
    "anomalies": anomalies,
    "clicks": clicks,
    "top-products": top_products,
    "cart-conversion": cart_conversion,
    "bought-together": bought_together,
    "nearest-driver": nearest_driver,
    "card-testing": card_testing,
    "impossible-travel": impossible_travel,
    "unpaid-order": unpaid_order,
    "silent-sensor": silent_sensor,
}.items():
    with open(f"{directory}/data.jsonl", encoding="utf-8") as data:
        results = list(exercise([json.loads(line) for line in data]))
    with open(f"{directory}/expected.jsonl", "w", encoding="utf-8") as expected:
        for topic, key, value in results:
            line = {"topic": topic, "key": key, "value": value}
            expected.write(json.dumps(line, ensure_ascii=False) + "\n")
