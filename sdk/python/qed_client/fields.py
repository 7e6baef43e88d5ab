"""Queries by field. A label stands for a payload field only where a rule indexed that field."""

from __future__ import annotations

import re
from calendar import monthrange
from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import date

from .chains import SELECTORS_MAX, Interval
from .errors import QedError
from .headers import Tenant
from .proofs import read_canonical, read_list, read_object, read_text
from .query import Query
from .results import Coverage, Found

RULES_MAX = 15
Find = Callable[[Query], Found]
"""The snapshot of each result must extend those of earlier results."""
Changes = list[tuple[int, list[tuple[str, ...]]]]
"""Rules as (name, pointer, type), with the version after which they apply."""


class _DateLabel(str):
    """Marks a label whose prefix must name a date rule. The mark survives copying a clause."""


def date_labels(rule: str, first: date, last: date | None = None) -> list[str]:
    """Alternatives that select the events' own UTC days `first` to `last`, by a date rule.

    `Client.find` raises `field-incomplete` for these labels unless `rule` is a date rule.
    """
    last = last or first
    if type(first) is not date or type(last) is not date:
        raise QedError("bad-request", "a day must be a date without a time")
    if first > last:
        raise QedError("range-reversed", f"{first} is after {last}")
    labels: list[str] = []
    at = first.toordinal()
    while at <= last.toordinal():
        day = date.fromordinal(at)
        days = monthrange(day.year, day.month)[1]
        is_month = day.day == 1 and day.replace(day=days) <= last
        labels.append(_DateLabel(f"{rule}:{day.isoformat()[: 7 if is_month else 10]}"))
        if len(labels) > SELECTORS_MAX:
            raise QedError("bad-request", f"the dates need more than {SELECTORS_MAX} labels")
        at += days if is_month else 1
    return labels


def find_by_field(query: Query, find: Find, is_label_bound: bool) -> Found:
    found = find(query)
    version = found.signed_snapshot.snapshot.version
    if not is_label_bound:
        found = replace(found, coverage=_coverage(query, version, find))
    elif _date_rules(query):
        gap = "a label-bound token cannot check date rules"
        found = replace(found, coverage=Coverage(gaps=(gap,)))
    return found


def _field_names(labels: Iterable[str]) -> set[str]:
    matches = (re.match(r"([A-Za-z0-9._-]{1,64}):", label) for label in labels)
    return {match[1] for match in matches if match} - {"qed", "gateway"}


def _date_rules(query: Query) -> set[str]:
    labels = (label for clause in query.clauses for label in clause)
    return {label.rpartition(":")[0] for label in labels if isinstance(label, _DateLabel)}


def _coverage(query: Query, version: int, find: Find) -> Coverage:
    names = _field_names(label for clause in query.clauses for label in clause)
    dates, is_empty = _date_rules(query), (query.interval.first or 0) > version
    if not dates and (not names or is_empty):
        return Coverage()
    changes = _read_changes(query.tenant, version, find)
    if changes is None:
        return Coverage(gaps=("the log withheld its rules",))
    fields = tuple(sorted(names & {rule[0] for _, rules in changes for rule in rules}))
    unknown = tuple(f'there is no date rule "{name}"' for name in sorted(dates - set(fields)))
    if not fields or is_empty:
        return Coverage(gaps=unknown)
    last = version if query.interval.last is None else min(query.interval.last, version)
    scope = Query([], query.tenant, replace(query.interval, last=last), limit=1, payloads=False)
    ends = find(replace(scope, order="asc")).events + find(scope).events
    if not ends:
        return Coverage(fields, gaps=unknown)

    def count(clauses: list[list[str]]) -> int:
        total = find(replace(scope, clauses=clauses, limit=0)).count
        assert total is not None
        return total

    span = ends[0].version, ends[-1].version
    gaps = [*unknown, *(_interval_gap(changes, name, name in dates, *span) for name in fields)]
    if unindexed := _undecided(query.clauses, fields, count):
        gaps.append(f"unindexed events that may match: {unindexed}")
    return Coverage(fields, count([["qed:unparsed"]]), unindexed, tuple(filter(None, gaps)))


def _read_changes(tenant: Tenant | None, last: int, find: Find) -> Changes | None:
    """Includes the rules inherited before the tenant's own. None if any are withheld."""
    own: Changes = []
    for event in find(Query([["qed:rules"]], tenant, Interval(last=last), "asc")).events:
        if event.payload is None:
            return None
        rules = read_canonical(event.payload, "rules", "salt", "tenant")["rules"]
        own.append((event.version, read_list(rules, RULES_MAX, _read_rule)))
    inherited = _read_changes(None, own[0][0] if own else last, find) if tenant else []
    return None if inherited is None else inherited + own


def _read_rule(value: object) -> tuple[str, ...]:
    names = "name", "pointer", "type"
    rule = read_object(value, *names)
    return tuple(read_text(rule[name]) for name in names)


def _interval_gap(changes: Changes, name: str, is_date: bool, first: int, last: int) -> str | None:
    current: set[tuple[str, ...]] = set()
    start = first
    for version, rules in changes:
        named = {rule for rule in rules if rule[0] == name}
        if version < last and named != current:
            current, start = named, max(first, version + 1)
    if not current:
        return f'no rule "{name}" was in force from version {start} to {last}'
    if start > first:
        return f'rule "{name}" applies only from version {start}, so earlier matches may be missing'
    if is_date and any(rule_type != "date" for _, _, rule_type in current):
        return f'rule "{name}" is not a date rule'
    return None


def _undecided(
    clauses: list[list[str]], fields: Iterable[str], count: Callable[[list[list[str]]], int]
) -> int:
    """Counts the unindexed events that their labels neither select nor exclude.

    If that takes too many labels, it counts all unindexed events.
    """
    unindexed = _unindexed_labels(fields)
    wider = [unindexed, *(clause + _unindexed_labels(_field_names(clause)) for clause in clauses)]
    total = count([unindexed])
    if total == 0 or sum(map(len, wider)) > SELECTORS_MAX:
        return total
    return count(wider) - count([unindexed, *clauses])


def _unindexed_labels(names: Iterable[str]) -> list[str]:
    return [f"qed:unindexed:{name}" for name in sorted(names)]
