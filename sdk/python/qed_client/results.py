"""The results of queries, online and offline."""

from collections import Counter
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple

from .caveats import CaveatCode
from .errors import IncompleteError, QedError, require
from .payloads import LoggedEvent, withheld_error
from .proofs import Entry, SignedSnapshot
from .times import to_datetime
from .verdict import Verdict, VerdictStatus


def require_kept(proof: str | None) -> str:
    if proof is None:
        hint = "Pass keep_proof=True."
        raise QedError("bad-request", "cannot save a proof that was not kept", hint)
    return proof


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
    _proof: str | None = field(default=None, repr=False)
    _skipped: tuple[CaveatCode, ...] = field(default=(), repr=False)
    _is_key_unconfirmed: bool = field(default=False, repr=False)

    @property
    def verdict(self) -> Verdict:
        """The status is `verified` for both inclusion and absence: see `exists`.

        An absence is only `partial` while no event confirms the tenant key.
        """
        not_checked = (*self._skipped, CaveatCode.LOG_INDEX)
        if self.exists:
            return Verdict("verified", not_checked, "the first version")
        if self._is_key_unconfirmed:
            return Verdict("partial", (*not_checked, CaveatCode.TENANT_KEY), "absence")
        return Verdict("verified", not_checked, "absence")

    def save(self) -> str:
        """Returns the proof as a document for `Verifier` or `qed verify`."""
        return require_kept(self._proof)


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


class SnapshotPair(NamedTuple):
    """The verified snapshots at both ends of an `Incremental`."""

    start: SignedSnapshot
    end: SignedSnapshot


@dataclass(frozen=True, slots=True)
class Incremental:
    """A verified result: the log at `start` is a prefix of the log at `end`."""

    signed_snapshots: SnapshotPair
    _proof: str = field(repr=False)
    _skipped: tuple[CaveatCode, ...] = field(default=(), repr=False)

    @property
    def start(self) -> int:
        """The version of the earlier snapshot, which covers the requested start."""
        return self.signed_snapshots.start.snapshot.version

    @property
    def end(self) -> int:
        """The version of the later snapshot, which covers the requested end."""
        return self.signed_snapshots.end.snapshot.version

    @property
    def verdict(self) -> Verdict:
        """The status is always `verified`, because any other outcome is an error."""
        return Verdict("verified", self._skipped)

    def save(self) -> str:
        """Returns the proof as a document for `Verifier` or `qed verify`."""
        return self._proof


@dataclass(frozen=True, slots=True)
class LabelResult:
    """The events that carry the labels, in one snapshot, without gaps, up to the limit.

    It says nothing about the payloads of other events.
    """

    events: list[LoggedEvent]
    count: int | None
    """The proven number of all matches. None if the limit ended the scan of a combined query."""
    signed_snapshot: SignedSnapshot = field(repr=False)
    notes: tuple[str, ...] = ()
    """For an empty result of a `Client`: a sentence for each name, as in `name:value`, that has no
    label rule. Payloads can then have that value although no event carries the label."""
    _not_checked: tuple[CaveatCode, ...] = field(default=(), repr=False)
    _is_cut_off: bool = field(default=False, repr=False)
    _proof: str | None = field(default=None, repr=False)
    _skipped: tuple[CaveatCode, ...] = field(default=(), repr=False)

    @property
    def incomplete(self) -> IncompleteError | None:
        """What could not be checked."""
        if self._is_cut_off:
            hint = "To verify that part, pass the bounds and limit with which it was saved."
            message = "the file proves only a part of the result"
            return IncompleteError("result-incomplete", message, hint)
        return withheld_error(self.events)

    @property
    def verdict(self) -> Verdict:
        """Covers the events that carry the labels, and not those that a label rule has left out.

        The status is `partial` for an empty trail under an unconfirmed tenant key, because a wrong
        tenant key would also find nothing.
        """
        status: VerdictStatus = "verified"
        if self.incomplete:
            status = "incomplete"
        elif CaveatCode.TENANT_KEY in self._not_checked:
            status = "partial"
        payloads = Counter(event.payload_status for event in self.events)
        not_checked = [*self._skipped, CaveatCode.LOG_INDEX, *self._not_checked]
        if payloads["expired"]:
            not_checked.append(CaveatCode.HOLDS_AND_EXTENSIONS)
        return Verdict(status, tuple(not_checked), "completeness", payloads)

    def save(self) -> str:
        """Returns the proof as a document for `Verifier` or `qed verify`. Needs `keep_proof`."""
        return require_kept(self._proof)
