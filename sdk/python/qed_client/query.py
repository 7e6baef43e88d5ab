"""Runs a label query against a log or a saved proof.

See docs/reference/spec.md, sections 8 and 9, Label.
"""

import re
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from math import ceil
from typing import Any

from .caveats import CaveatCode
from .chains import SELECTORS_MAX, ChainQuery, Cursor, Interval, Order, Selector, length_of
from .errors import QedError, check_is_list
from .headers import SYSTEM_CHAINS, TENANT_KINDS, Tenant
from .payloads import Context, LoggedEvent
from .proofs import PAGE_MAX, SignedSnapshot
from .results import LabelResult

Labels = str | Sequence[str | Sequence[str]]
"""One label, or a list that must all match. An inner list matches if any of its labels does."""
Source = Callable[[dict[str, Any]], tuple[dict[str, Any], SignedSnapshot, Context]]
"""Responds to a chain request. It must verify the snapshot of the first response."""
FIRST_PAGE = 100
# No rule can have a reserved name.
_NAME = re.compile(r"(?!qed:|gateway:)([A-Za-z0-9._-]{1,64}):")


def names_of(clauses: Sequence[Sequence[str]]) -> list[str]:
    """The names, as in `name:value`, that a label rule can have."""
    matches = (_NAME.match(label) for clause in clauses for label in clause)
    return list(dict.fromkeys(match[1] for match in matches if match))


def clauses_of(labels: Labels) -> list[list[str]]:
    items = [labels] if isinstance(labels, str) else labels
    check_is_list("labels", items)
    clauses = []
    for item in items:
        clause = [item] if isinstance(item, str) else item
        check_is_list("labels", clause)
        clauses.append(list(clause))
    flat = [label for clause in clauses for label in clause]
    if not all(clauses) or not all(flat) or len(flat) > SELECTORS_MAX:
        message = f"a query has at most {SELECTORS_MAX} labels, and no empty label or alternative"
        raise QedError("bad-request", message)
    for label in flat:
        # A misspelled system label would verify as an empty chain.
        is_derived = label == "qed:unparsed" or label.startswith("qed:unindexed:")
        if label.startswith("qed:") and not is_derived and label not in SYSTEM_CHAINS:
            raise QedError("option-malformed", f"unknown system label {label!r}")
    if len(flat) > 1 and any(label in SYSTEM_CHAINS for label in flat):
        raise QedError("bad-request", "a system chain cannot be combined with other labels")
    return clauses


def has_tenant(clauses: list[list[str]]) -> bool:
    """False for system chains that belong to the whole log."""
    return not clauses or SYSTEM_CHAINS.get(clauses[0][0], 0) in TENANT_KINDS


@dataclass(frozen=True, slots=True)
class Query:
    clauses: list[list[str]]
    tenant: Tenant | None = None
    interval: Interval = Interval()
    order: Order = "desc"
    limit: int | None = None
    payloads: bool = True

    def __post_init__(self) -> None:
        if self.order not in ("asc", "desc") or (self.limit or 0) < 0:
            raise QedError("bad-request", "order must be asc or desc, and limit at least 0")

    def to_json(self) -> dict[str, Any]:
        return {
            "labels": self.clauses,
            "tenant": self.tenant and self.tenant.to_json(),
            **self.interval.to_json(),
            "order": self.order,
            "limit": self.limit,
        }


def run_query(query: Query, source: Source, expects_whole: bool = False) -> LabelResult:
    """The caller must check whether the result is incomplete."""
    clauses, limit = query.clauses, query.limit
    selectors: list[Selector] = [label for clause in clauses for label in clause]
    is_single = len(selectors) <= 1
    has_or = any(len(clause) > 1 for clause in clauses)
    payloads, match = query.payloads and limit != 0, clauses if len(clauses) > 1 else ()
    is_counting_scan = limit == 0 and not is_single
    root = Cursor(
        ChainQuery(selectors or [None], query.tenant, query.interval, query.order, payloads, match)
    )
    matches = 0

    def fetch(cursor: Cursor, size: int) -> tuple[list[LoggedEvent], SignedSnapshot]:
        if not match and not is_counting_scan and limit is not None:
            size = min(size, limit - matches)
        page, signed, context = source(cursor.request(size))
        return cursor.advance(page, size, signed.snapshot, context), signed

    first, signed = fetch(root, 0 if has_or else FIRST_PAGE)
    cursors = _smallest_clause(root, clauses) if has_or else [root]
    queues = [deque(first) for _ in cursors]

    def merge() -> Iterator[LoggedEvent]:
        nonlocal matches
        while True:
            for cursor, queue in zip(cursors, queues):
                while not queue and not cursor.is_done:
                    queue += fetch(cursor, ceil(PAGE_MAX / len(cursors)))[0]
            if not any(queues):
                return
            versions = [queue[0].version for queue in queues if queue]
            version = min(versions) if query.order == "asc" else max(versions)
            copies = [queue.popleft() for queue in queues if queue and queue[0].version == version]
            matches += 1
            yield copies[0]

    caveats = (CaveatCode.UNLABELLED_EVENTS,) if names_of(clauses) else ()
    if is_counting_scan:
        total = sum(1 for _ in merge())
        return LabelResult([], total, signed, _not_checked=caveats, _is_cut_off=expects_whole)
    events = list(islice(merge(), limit))
    is_done = not any(queues) and all(cursor.is_done for cursor in cursors)
    is_whole = limit != 0 and is_done and not any(cursor.is_cut for cursor in [root, *cursors])
    scanned = matches if is_done else None
    count = root.count if is_single else scanned
    is_cut_off = expects_whole and not is_whole
    return LabelResult(events, count, signed, _not_checked=caveats, _is_cut_off=is_cut_off)


def _smallest_clause(root: Cursor, clauses: list[list[str]]) -> list[Cursor]:
    """Cursors for the non-empty chains of the clause with the fewest events."""
    indices = [[root.query.selectors.index(label) for label in clause] for clause in clauses]
    smallest = min(indices, key=lambda clause: sum(length_of(root.heads[i]) for i in clause))
    return [root.sibling(i) for i in smallest if root.heads[i]]
