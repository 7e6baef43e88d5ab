"""The results of queries, online and offline."""

from collections import Counter
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal

from .errors import IncompleteError, QedError, require
from .payloads import LoggedEvent, PayloadStatus
from .proofs import Entry, SignedSnapshot
from .times import to_datetime
from .verdict import Verdict

IndexClaim = Literal["completeness", "absence", "the first version"]
"""The part of a result that is true only if the log built its index correctly.

An audit checks that. Inclusion never relies on the index.
"""


@dataclass(frozen=True, slots=True)
class Membership:
    """A verified result of inclusion or absence."""

    exists: bool
    """Whether the event was in the log at the requested version, by default the latest."""
    version: int | None
    """The first version that logged the event. None if it is not in the snapshot."""
    time: datetime | None
    event_digest: bytes
    signed_snapshot: SignedSnapshot = field(repr=False)
    proof: str | None = field(default=None, repr=False)
    """A saved proof."""

    @property
    def relies_on_index(self) -> IndexClaim:
        """The part of this result that relies on the log's index."""
        return "the first version" if self.exists else "absence"


def membership_of(
    digest: bytes,
    entry: Entry | None,
    signed: SignedSnapshot,
    at: int | None,
) -> Membership:
    at = signed.snapshot.version if at is None else at
    if type(at) is not int or at < 0:
        raise QedError("bad-request", f"invalid version {at!r}")
    require(at <= signed.snapshot.version, "query-mismatch", f"the proof ends before version {at}")
    if entry is None:
        return Membership(False, None, None, digest, signed)
    exists, time = entry.version <= at, to_datetime(entry.time)
    return Membership(exists, entry.version, time, digest, signed)


@dataclass(frozen=True, slots=True)
class Incremental:
    """A verified result: the log at `start` is a prefix of the log at `end`."""

    start: SignedSnapshot
    end: SignedSnapshot
    proof: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class Found:
    """Events of one snapshot, without gaps, up to the limit."""

    events: list[LoggedEvent]
    count: int | None
    """The proven number of all matches. None if the limit ended the scan of a combined query."""
    signed_snapshot: SignedSnapshot = field(repr=False)
    proof: str | None = field(default=None, repr=False)
    """With `keep_proof`, a saved proof."""
    relies_on_index: IndexClaim | None = "completeness"
    """The part of this result that relies on the log's index. None for a range of versions."""
    _is_cut_off: bool = field(default=False, repr=False)

    @property
    def payloads(self) -> Counter[PayloadStatus]:
        """The number of events with each payload status."""
        return Counter(event.status for event in self.events)

    @property
    def incomplete(self) -> IncompleteError | None:
        """What could not be checked."""
        if self._is_cut_off:
            hint = "To verify that part, pass the bounds and limit with which it was saved."
            message = "the file proves only a part of the result"
            return IncompleteError("result-incomplete", message, hint)
        if withheld := self.payloads["withheld"]:
            message = f"stored payloads are absent, but neither erased nor expired: {withheld}"
            return IncompleteError("payload-withheld", message)
        return None

    @property
    def verdict(self) -> Verdict:
        """`verified`, unless `incomplete` is set."""
        return "incomplete" if self.incomplete else "verified"


@dataclass(frozen=True, slots=True)
class LabelResult(Found):
    """The events that carry the labels. It says nothing about the payloads of other events."""

    notes: tuple[str, ...] = ()
    """For an empty result of a `Client`: a sentence for each name, as in `name:value`, that has no
    label rule. Payloads can then have that value although no event carries the label."""
    not_checked: tuple[str, ...] = ()
    """Has `tenant key` if the result is empty, and no event confirms the tenant key of a bound
    credential or a `Tenant` yet. That is no proof: a wrong tenant key would also find nothing.
    For a label `name:value`, it says that matching events can lack the label."""

    @property
    def verdict(self) -> Verdict:
        """Covers the events that carry the labels, and not those that a label rule has left out:
        see `Client.find_by_label`. `partial` for an empty trail under an unconfirmed tenant key."""
        if self.incomplete:
            return "incomplete"
        return "partial" if "tenant key" in self.not_checked else "verified"
