"""The results of searches that a node evaluates, and their parsing."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from .caveats import CaveatCode
from .errors import IncompleteError
from .payloads import LoggedEvent
from .proofs import malformed, read_list, read_nullable, read_number, read_object
from .times import TIME_MIN, to_datetime
from .verdict import Verdict

_ITEMS_MAX = 10_000
_CAUSES = "erased", "expired", "notStored", "withheld", "undecided"


class Unsearched(NamedTuple):
    """The events of the scope that could not be searched, by cause."""

    erased: int = 0
    expired: int = 0
    not_stored: int = 0
    """Logged as a digest only."""
    withheld: int = 0
    """Missing on the node, but neither erased nor expired."""
    undecided: int = 0
    """Truncated where the query would be decided."""


class NodeNote(NamedTuple):
    """A likely mistake in a query. It can quote events, so escape it for display."""

    kind: str
    message: str
    query: str | None
    """The query to run instead."""


@dataclass(frozen=True, kw_only=True)
class QuickStatus:
    """What a node says about its own answer. It is not proven."""

    snapshot_version: int
    """The last version of the snapshot that was searched."""
    language: int
    """The version of the node's query language."""
    unsearched: Unsearched
    notes: list[NodeNote]
    incomplete: IncompleteError | None = None
    """Set if payloads are withheld."""
    _skipped: tuple[CaveatCode, ...] = field(default=(), repr=False)

    @property
    def verdict(self) -> Verdict:
        """The status is at best `partial`: a node can omit a match, or miscount, unnoticed."""
        not_checked = [*self._skipped, CaveatCode.QUERY_MATCH]
        if self.unsearched.expired:
            not_checked.append(CaveatCode.HOLDS_AND_EXTENSIONS)
        return Verdict("incomplete" if self.incomplete else "partial", tuple(not_checked))


@dataclass(frozen=True, slots=True, kw_only=True)
class Match(LoggedEvent):
    """An event that is proven to be in the log, and matches according to the node."""

    event_time: datetime
    """The time that the payload states, according to the node."""


@dataclass(frozen=True)
class QuickSearchResult(QuickStatus):
    """Authentic events of the scope. That they match, and that no others do, is the node's word."""

    events: list[Match]
    cursor: str | None
    """Continues the search. None if there are no more matches."""


class TopValues(NamedTuple):
    """The values of one field among the matches."""

    values: dict[str, int]
    """The values with their counts, the most frequent first."""
    other: int
    """The occurrences of all values that are not listed."""
    missing: int
    """The matches without a value."""
    is_approximate: bool
    """True if there were too many values: counts may be too low, and values absent."""


class Histogram(NamedTuple):
    """The number of matches over time."""

    width: timedelta
    buckets: list[tuple[datetime, int]]
    """The start of each and its number of matches, the oldest first."""


class FieldNames(NamedTuple):
    """The fields of the scope's events, whether or not these match."""

    names: dict[str, int]
    """With the number of events that have each, the most frequent first."""
    is_truncated: bool


@dataclass(frozen=True)
class QuickStats(QuickStatus):
    """Figures that a node reports. None of them is proven."""

    count: int
    by: dict[str, TopValues]
    histogram: Histogram | None
    fields: FieldNames | None


def read_report(value: object, *names: str) -> tuple[dict[str, Any], QuickStatus]:
    """Reads an object with these fields and those that both routes return."""
    response = read_object(value, *names, "at", "language", "unsearched", "notes")
    counts = read_object(response["unsearched"], *_CAUSES)
    return response, QuickStatus(
        snapshot_version=read_number(response["at"]),
        language=read_number(response["language"]),
        unsearched=Unsearched(*(read_number(counts[cause]) for cause in _CAUSES)),
        notes=read_list(response["notes"], _ITEMS_MAX, _read_note),
    )


def read_stats(
    value: object, by: Sequence[str], has_histogram: bool, has_fields: bool
) -> QuickStats:
    response, report = read_report(value, "count", "by", "histogram", "fields")
    tops = read_object(response["by"], *dict.fromkeys(by))
    return QuickStats(
        read_number(response["count"]),
        {name: _read_top(top) for name, top in tops.items()},
        _read_histogram(response["histogram"]) if has_histogram else None,
        _read_fields(response["fields"]) if has_fields else None,
        **vars(report),
    )


def read_event_time(value: object) -> datetime:
    """An event can state a time before 1970, or even before the earliest datetime."""
    if type(value) is not int:
        raise malformed("a time is not an integer")
    return to_datetime(max(value, TIME_MIN))


def _read_note(value: object) -> NodeNote:
    note = read_object(value, "kind", "message", "query")
    query = read_nullable(note["query"], _read_string)
    return NodeNote(_read_string(note["kind"]), _read_string(note["message"]), query)


def _read_top(value: object) -> TopValues:
    top = read_object(value, "values", "other", "missing", "isApproximate")
    return TopValues(
        _read_counts(top["values"], "value"),
        read_number(top["other"]),
        read_number(top["missing"]),
        _read_bool(top["isApproximate"]),
    )


def _read_histogram(value: object) -> Histogram:
    histogram = read_object(value, "widthMs", "buckets")
    rows = read_list(histogram["buckets"], _ITEMS_MAX, lambda b: read_object(b, "start", "count"))
    buckets = [(read_event_time(row["start"]), read_number(row["count"])) for row in rows]
    return Histogram(timedelta(milliseconds=read_number(histogram["widthMs"])), buckets)


def _read_fields(value: object) -> FieldNames:
    fields = read_object(value, "names", "isTruncated")
    return FieldNames(_read_counts(fields["names"], "name"), _read_bool(fields["isTruncated"]))


def _read_counts(value: object, name: str) -> dict[str, int]:
    rows = read_list(value, _ITEMS_MAX, lambda row: read_object(row, name, "count"))
    return {_read_string(row[name]): read_number(row["count"]) for row in rows}


def _read_string(value: object) -> str:
    """JSON can spell a lone surrogate, so values and names need not be Unicode."""
    if not isinstance(value, str):
        raise malformed("expected a string")
    return value


def _read_bool(value: object) -> bool:
    if not isinstance(value, bool):
        raise malformed("expected true or false")
    return value
