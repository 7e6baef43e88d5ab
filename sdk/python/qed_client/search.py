"""Searches that a node evaluates.

This client has no evaluator, so it verifies only that each returned event is in the log and in the
requested scope.
"""

import operator
import re
import time
from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from datetime import datetime
from typing import Any, Literal, NamedTuple

from .chains import Interval, Order
from .errors import IncompleteError, QedError, require
from .headers import ZERO, ChainId, Kind, Tenant, label_digest, tenant_id
from .payloads import Accounting, OpenedEvent, open_event
from .proofs import (
    LIST,
    PAGE_MAX,
    read_digest,
    read_list,
    read_nullable,
    read_page_events,
    read_response,
    read_text,
)
from .search_results import (
    Match,
    QuickSearchResult,
    QuickStats,
    QuickStatus,
    Unsearched,
    read_event_time,
    read_report,
    read_stats,
)
from .session import Session
from .transport import post
from .verify import check_included

Sort = Literal["version", "time"]
TimeKind = Literal["event", "log"]
_SECONDS_MIN, _SECONDS_MAX = 10, 60
"""The least and the most time that a node is given for one request."""


class Position(NamedTuple):
    """Where a search starts. Its text is the cursor."""

    at: int
    """The version of the snapshot."""
    now: int
    """When the search began, so that an age such as `1h` does not move between pages."""
    last: int | None = None
    """The version of the last match."""
    next: str | None = None
    """The node's cursor."""


def parse_cursor(text: str) -> Position:
    if parts := re.fullmatch(r"(\d{1,15})_(\d{1,15})_(\d{1,15})_(.+)", text):
        return Position(int(parts[1]), int(parts[2]), int(parts[3]), parts[4])
    raise QedError("bad-request", "the cursor is malformed", "Pass that of the previous page.")


class Owner(NamedTuple):
    """One tenant, or one label in it."""

    tenant: Tenant | None
    label: str | None


@dataclass(frozen=True, slots=True)
class NodeSearch:
    """A query with its resolved scope. The caller must check whether a result is incomplete."""

    session: Session
    deadline: float
    query: str
    owner: Owner | None
    """The tenant or label to search, or None for all tenants."""
    interval: Interval
    time_kind: TimeKind
    start: Position

    def stats(
        self, by: Sequence[str], top: int, buckets: int | None, has_fields: bool
    ) -> QuickStats:
        response = self._ask("/search/stats", by=by, top=top, buckets=buckets, fields=has_fields)
        stats = read_stats(response, by, buckets is not None, has_fields)
        self._check_pinned(stats.snapshot_version)
        return replace(stats, incomplete=self._incomplete(stats.unsearched))

    def matches(self, sort: Sort, order: Order, limit: int | None) -> QuickSearchResult:
        events: list[Match] = []
        first: QuickStatus | None = None
        unsearched, cursor = Unsearched(), self.start.next
        while first is None or (cursor is not None and len(events) != limit):
            size = PAGE_MAX if limit is None else min(PAGE_MAX, limit - len(events))
            options = {"sort": sort, "order": order, "limit": size, "cursor": cursor}
            response = self._ask("/search", **options, proofs=True, encoding="compact")
            page, report = read_report(response, "events", "next", "proof")
            self._check_pinned(report.snapshot_version)
            is_repeated = cursor is not None and page["next"] == cursor
            require(not is_repeated, "query-mismatch", "the node returns pages without progress")
            events += self._verify(page, size)
            first, cursor = first or report, read_nullable(page["next"], read_text)
            # Pages by version are disjoint, but each page by time covers the whole scope.
            merge: Any = max if sort == "time" else operator.add
            unsearched = Unsearched(*map(merge, unsearched, report.unsearched, strict=True))
        self._check_order([event.version for event in events], sort, order)
        if cursor is not None:
            cursor = "_".join(map(str, self.start._replace(last=events[-1].version, next=cursor)))
        readable = [event for event in events if event.payload is not None]
        unsearched = unsearched._replace(withheld=unsearched.withheld + len(events) - len(readable))
        report = replace(first, unsearched=unsearched, incomplete=self._incomplete(unsearched))
        return QuickSearchResult(readable, cursor, **vars(report))

    def _ask(self, path: str, **parameters: object) -> object:
        """Sends the query in the body, so that no proxy logs it."""
        # The other half is for failing over.
        wait = min(max((self.deadline - time.monotonic()) / 2, _SECONDS_MIN), _SECONDS_MAX)
        parameters |= {"q": self.query, "time": self.time_kind, **self.interval.to_json()}
        parameters |= {"at": self.start.at, "timeoutMs": round(wait * 1000)}
        if self.owner is not None:
            parameters["tenant"] = self.owner.tenant.name if self.owner.tenant else ""
        body = {name: value for name, value in parameters.items() if value is not None}
        return self.session.pool.call(replace(post(path, body), wait=wait), self.deadline)

    def _verify(self, page: dict[str, Any], limit: int) -> list[Match]:
        proof, signed = read_response(page["proof"], LIST)
        listed = read_page_events(proof["entries"])
        history = read_list(proof["history"], 64 * PAGE_MAX, read_digest)
        times = read_list(page["events"], limit, _event_time_of)
        require(len(times) == len(listed), "proof-malformed", "the proof has other events")
        self.session.accept(signed, self.deadline)
        self._check_pinned(signed.snapshot.version)
        check_included((one.entry for one in listed), history, signed.snapshot)
        accounting = Accounting(None, signed.snapshot, self.session.context(self.deadline))
        matches = []
        for one, event_time in zip(listed, times):
            opened = open_event(one, None)
            self._check_scope(opened)
            event = accounting.account(opened, True)
            values = (getattr(event, field.name) for field in fields(event))
            matches.append(Match(*values, event_time=event_time))
        return matches

    def _check_pinned(self, version: int) -> None:
        message = f"the node answered for version {version}, not {self.start.at}"
        require(version == self.start.at, "query-mismatch", message)

    def _check_scope(self, event: OpenedEvent) -> None:
        entry = event.listed.entry
        # An event states no time after its log time, so `since` bounds both.
        within = self.interval if self.time_kind == "log" else replace(self.interval, until=None)
        is_inside = not (within.starts_after(entry) or within.ends_before(entry))
        if self.owner is not None:
            tenant, label = self.owner
            if tenant and event.tenant and tenant.name == event.tenant.name:
                message = f"the events of {tenant.name!r} have another tenant key than the client"
                require(tenant_id(tenant) == event.header.tenant_id, "tenant-unproven", message)
            digest = ZERO if label is None else label_digest(label, tenant)
            is_inside &= event.link(ChainId(Kind.CLIENT, tenant_id(tenant), digest)) is not None
        message = f"the node returned version {entry.version}, which is outside the scope"
        require(is_inside and entry.kind == Kind.CLIENT, "query-mismatch", message)

    def _check_order(self, versions: list[int], sort: Sort, order: Order) -> None:
        if self.start.last is not None:
            versions = [self.start.last, *versions]
        expected = sorted(set(versions), reverse=order == "desc")
        # The order of event times cannot be checked without reading the payloads.
        is_known = sort == "version" or self.time_kind == "log"
        is_valid = versions == expected if is_known else len(versions) == len(expected)
        require(is_valid, "query-mismatch", "the node returned an event twice or out of order")

    def _incomplete(self, unsearched: Unsearched) -> IncompleteError | None:
        if withheld := unsearched.withheld:
            message = f"stored payloads are absent, but neither erased nor expired: {withheld}"
            return IncompleteError("payload-withheld", message)
        if unsearched.expired and self.session.context(self.deadline).as_of is not None:
            message = f"payloads may have expired after payloads_as_of: {unsearched.expired}"
            return IncompleteError("result-incomplete", message)
        return None


def _event_time_of(event: object) -> datetime:
    """Everything else about a match is taken from the proof."""
    return read_event_time(event.get("eventTime") if isinstance(event, dict) else None)
