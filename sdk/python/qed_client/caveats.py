"""The codes for what a result does not cover, as in the command line and the other SDKs."""

from enum import StrEnum


class CaveatCode(StrEnum):
    """Something that was not checked. docs/reference/caveats.md says how to close each gap."""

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
