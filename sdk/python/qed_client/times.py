"""Conversions between datetimes and the protocol's milliseconds since 1970."""

import re
import time
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta

from .errors import QedError, VerificationError

SKEW_MS = 300_000
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)
TIME_MIN = (datetime.min.replace(tzinfo=UTC) - _EPOCH) // _MILLISECOND
TIME_MAX = (datetime.max.replace(tzinfo=UTC) - _EPOCH) // _MILLISECOND
_UNIT_MS = {"s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
_AGE = re.compile("([1-9][0-9]{0,5})([smhd])")
_DAY = r"\d{4}-\d\d-\d\d"
_MINUTE = r"(?:[01]\d|2[0-3]):[0-5]\d"
_TIMESTAMP = re.compile(rf"{_DAY}T{_MINUTE}:\d\d(\.\d+)?(Z|[+-]{_MINUTE})", re.ASCII | re.I)
_LEAP_SECOND = re.compile(r":60(\.\d+)?")

Time = datetime | date | str


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def to_datetime(milliseconds: int) -> datetime:
    if milliseconds > TIME_MAX:
        raise VerificationError("proof-malformed", "malformed proof: a time is after the year 9999")
    return _EPOCH + milliseconds * _MILLISECOND


def to_ms(moment: Time | None, *, is_end: bool = False, now: int | None = None) -> int | None:
    """Reads an inclusive bound: a timestamp, a whole UTC day or, given `now`, an age."""
    if moment is None:
        return None
    if now is not None and (age := _AGE.fullmatch(str(moment))):
        return max(0, now - int(age[1]) * _UNIT_MS[age[2]])
    if re.fullmatch(_DAY, str(moment)):
        moment = f"{moment}T{'23:59:59.999' if is_end else '00:00:00'}Z"
    return (_to_utc(moment) - _EPOCH) // _MILLISECOND


def format_timestamp(moment: datetime | str) -> str:
    return _to_utc(moment).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _to_utc(moment: Time) -> datetime:
    with suppress(ValueError, OverflowError):
        if isinstance(moment, str) and _TIMESTAMP.fullmatch(moment):
            moment = datetime.fromisoformat(_LEAP_SECOND.sub(":59.999", moment.upper()))
        if isinstance(moment, datetime) and moment.utcoffset() is not None:
            return moment.astimezone(UTC)
    hint = "Use a datetime with a time zone, or a timestamp such as 2026-03-01T12:00:00Z."
    raise QedError("bad-request", f"invalid time {moment!r}", hint)
