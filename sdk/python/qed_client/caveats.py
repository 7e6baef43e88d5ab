"""The codes for what a result does not cover, as in the command line and the other SDKs."""

from enum import StrEnum

from .trust import Trust


class CaveatCode(StrEnum):
    """Something that was not checked. docs/reference/caveats.md says how to close each gap."""

    WITNESS_QUORUM = "witness-quorum"
    """`trust` requires no witnesses, so others could see another history."""
    FRESHNESS = "freshness"
    """No `max_age` applies, so newer events may exist."""
    LOG_INDEX = "log-index"
    """`Verdict.relies_on_index` is true only if the log built its index correctly."""
    TENANT_KEY = "tenant-key"
    """The result is empty, and no event confirms the tenant key of a bound credential or a `Tenant`
    yet. A wrong tenant key would also find nothing."""
    UNLABELLED_EVENTS = "unlabelled-events"
    """Matching events, such as bulk actions, can lack a label `name:value`."""
    QUERY_MATCH = "query-match"
    """Only the node says that the events of a quick search match its query."""
    HOLDS_AND_EXTENSIONS = "holds-and-extensions"
    """A legal hold or a longer lifetime may still require a payload that is reported as expired."""


def skipped_checks(trust: Trust, max_age: float | None) -> tuple[CaveatCode, ...]:
    """The codes of the optional checks that a configuration does not require."""
    codes = []
    if trust.quorum is None:
        codes.append(CaveatCode.WITNESS_QUORUM)
    if max_age is None:
        codes.append(CaveatCode.FRESHNESS)
    return tuple(codes)
