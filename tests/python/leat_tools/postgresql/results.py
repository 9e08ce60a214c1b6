"""Compares a value in Leat's JSON with PostgreSQL's text."""

import math
import re
from datetime import UTC, datetime
from fractions import Fraction

from .server import Result

# Math libraries round differently, and PostgreSQL's sums of doubles are not exact.
TOLERANCE = 1e-12

# Leat has milliseconds, where PostgreSQL has microseconds.
TIME_TYPES = ("timestamp", "timestamptz", "time", "interval")

# A decimal column has up to 20 places. The text of a number is compared exactly.
DECIMAL_TOLERANCE = Fraction("0.5e-20")


def is_identical(actual: object, expected: Result) -> bool:
    """Whether an equal value can be an operand: a difference in its last digit could grow."""
    if expected.type in TIME_TYPES and expected.text:
        return not re.search(r"\.\d{4}", expected.text)
    return expected.type != "float8" or expected.text is None or actual == float(expected.text)


def is_equal(actual: object, type_name: str, text: str | None) -> bool:
    if actual is None or text is None:
        return actual is text
    if type_name.startswith("_"):
        elements = parse_array(text)
        return isinstance(actual, list) and len(actual) == len(elements) and all(is_equal(a, type_name[1:], b) for a, b in zip(actual, elements))
    match type_name, actual:
        case "bool", _:
            return actual is (text == "t")
        case "int2" | "int4" | "int8", _:
            return str(actual) == text
        case "numeric", _:
            return abs(Fraction(str(actual)) - Fraction(text)) <= DECIMAL_TOLERANCE
        case "float4" | "float8", (int() | float()) as number:
            return math.isclose(number, float(text), rel_tol=TOLERANCE)
        case "bytea", str(encoded):
            return "\\x" + encoded == text
        case _, str(written) if type_name in TIME_TYPES:
            return written == text or abs(parse_time(written) - parse_time(text)) < Fraction(1, 1000)
    return actual == text


def parse_time(text: str) -> Fraction:
    """The seconds of an interval, since midnight, or since 1970."""
    if length := re.fullmatch(r"(?:(-?\d+) days? ?)?(?:([-+]?)(\d+):(\d+):([\d.]+))?", text):
        days, hours, minutes, seconds = (Fraction(length[group] or 0) for group in (1, 3, 4, 5))
        return days * 86_400 + (-1 if length[2] == "-" else 1) * (hours * 3600 + minutes * 60 + seconds)
    # datetime has no year above 9999, but the calendar repeats every 400 years.
    year, _, rest = text.partition("-")
    cycles, year_of_cycle = divmod(int(year), 400)
    time = datetime.fromisoformat(f"{2000 + year_of_cycle}-{rest}").replace(tzinfo=UTC)
    return Fraction(f"{time.timestamp():.6f}") + (cycles - 5) * 146_097 * 86_400


def parse_array(text: str) -> list[str | None]:
    elements = re.findall(r'"((?:[^"\\]|\\.)*)"|([^,]+)', text[1:-1], re.DOTALL)
    return [None if bare == "NULL" else bare or re.sub(r"\\(.)", r"\1", quoted) for quoted, bare in elements]
