"""Explains an empty result of a label query by the label rules of its tenant."""

from .headers import Tenant
from .payloads import RULES_MAX
from .proofs import read_canonical, read_list, read_object, read_text
from .query import Query, names_of
from .session import Session


def explain_empty(session: Session, query: Query, deadline: float) -> tuple[str, ...]:
    """A note for each name, as in `name:value`, that has no label rule."""
    names = names_of(query.clauses)
    rules = _rule_names(session, query.tenant, deadline) if names else []
    return tuple(
        f'No label rule is named "{name}", so only labels that writers gave were read. '
        "To search payloads, use quick_search."
        for name in names
        if name not in rules
    )


def _rule_names(session: Session, tenant: Tenant | None, deadline: float) -> list[str]:
    """A tenant inherits the default tenant's rules until it has its own."""
    found = session.query_labels(Query([["qed:rules"]], tenant, limit=1), deadline, False)
    if withheld := found.incomplete:
        raise withheld
    if not found.events:
        return _rule_names(session, None, deadline) if tenant else []
    rules = read_canonical(found.events[0].payload, "rules", "salt", "tenant")["rules"]
    return read_list(rules, RULES_MAX, _read_name)


def _read_name(rule: object) -> str:
    return read_text(read_object(rule, "name", "pointer", "type")["name"])
