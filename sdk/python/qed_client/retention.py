"""Sets a tenant's lifetime, and confirms the change from the verified log.

The node's response is unsigned, so a proxy could drop, alter or repeat the request.
"""

import math
import secrets
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import NamedTuple

from .caveats import CaveatCode
from .chains import Interval
from .errors import IncompleteError, QedError, VerificationError, require
from .headers import Tenant
from .payloads import LoggedEvent
from .proofs import read_canonical, read_list, read_number, read_object, read_text
from .query import Query
from .session import Session
from .times import TIME_MAX, to_datetime, to_ms
from .transport import CHANGE_HINT, post
from .verdict import Verdict

_NONCE_BYTES = 8
_EXTENSIONS_MAX = 16
_CHAIN = [["qed:retention"]]


@dataclass(frozen=True, slots=True)
class RetentionPolicy:
    """How long the log keeps a tenant's payloads."""

    lifetime: float
    """The seconds for which new events are kept. 0 keeps them forever."""
    keep_until: datetime | None
    """The time until which a longer lifetime keeps earlier events. The year 9999 is forever."""


@dataclass(frozen=True, slots=True)
class LoggedRetention:
    """A verified change of a tenant's retention policy."""

    version: int
    """The version of the event that records the change."""
    policy: RetentionPolicy
    _skipped: tuple[CaveatCode, ...] = field(default=(), repr=False)

    @property
    def verdict(self) -> Verdict:
        """The status is always `verified`, because any other outcome is an error."""
        return Verdict("verified", (*self._skipped, CaveatCode.LOG_INDEX), "completeness")


class PlanChange(NamedTuple):
    """A request that the node claims to have logged at `version`."""

    lifetime_ms: int
    nonce: str
    version: int


class _Extension(NamedTuple):
    """Keeps the payloads below the version `before` at least until the time `until`."""

    before: float
    until: int


class _Policy(NamedTuple):
    """A retention event. See "Retention and erasure" in docs/reference/spec.md."""

    version: int = 0
    time: int = 0
    salt: str = ""
    lifetime_ms: int = 0
    minimum_age_ms: int = 0
    hold: bool = False
    extensions: tuple[_Extension, ...] = ()

    def shortens(self, previous: _Policy) -> bool:
        """Whether this policy ends the extension of some event sooner than `previous` did."""
        return not all(
            any(
                kept.before >= min(before, self.version) and kept.until >= until
                for kept in self.extensions
            )
            for before, until in previous.extensions
            if until > self.time
        )


def send_plan(session: Session, tenant: str, lifetime: float, deadline: float) -> PlanChange:
    is_number = isinstance(lifetime, int | float) and not isinstance(lifetime, bool)
    if not is_number or not (lifetime == 0 or 0.001 <= lifetime < math.inf):
        raise QedError("bad-request", "lifetime must be a number of seconds: 0, or at least 0.001")
    lifetime_ms, nonce = round(lifetime * 1000), secrets.token_hex(_NONCE_BYTES)
    request = post(f"/retention?nonce={nonce}", {"tenant": tenant, "lifetimeMs": lifetime_ms})
    response = session.write(replace(request, at_most_once=True), deadline)
    try:
        version = read_number(response.get("version") if isinstance(response, dict) else None)
    except VerificationError:
        message = "unexpected response: the server is not a qed node of this version"
        raise QedError("server-failed", message, CHANGE_HINT) from None
    return PlanChange(lifetime_ms, nonce, version)


def confirm_plan(
    session: Session, tenant: Tenant, change: PlanChange, deadline: float
) -> RetentionPolicy:
    """Returns the policy at the change's version if it is this change, and nothing more."""
    version = change.version
    found = _read_policies(session, Query(_CHAIN, tenant, Interval(version), "asc"), deadline)
    message = f"the log does not have this change at version {version}"
    require(bool(found) and found[0].version == version, "result-incomplete", message)
    # An identical earlier change may have been reverted since.
    message = f"event {version} precedes this request, or the request was altered"
    require(found[0].salt.startswith(change.nonce), "result-incomplete", message)
    previous = _policy_before(session, tenant, version, deadline)
    for attempt in (one for one in found if one.salt.startswith(change.nonce)):
        wanted = change.lifetime_ms, previous.minimum_age_ms, previous.hold
        is_requested = (attempt.lifetime_ms, attempt.minimum_age_ms, attempt.hold) == wanted
        if is_requested and attempt.shortens(previous):
            # The default's extension has kept nothing for a tenant that began later.
            earlier = Query([], tenant, Interval(None, previous.version), limit=0)
            is_requested = session.query_labels(earlier, deadline, False).count == 0
        message = f"event {attempt.version} has other settings than this request"
        require(is_requested, "result-incomplete", message)
        previous = attempt
    until = max((one.until for one in found[0].extensions), default=None)
    keep_until = None if until is None else to_datetime(min(until, TIME_MAX))
    return RetentionPolicy(change.lifetime_ms / 1000, keep_until)


def may_be_in_effect(error: QedError) -> IncompleteError:
    """Rewords an error that occurred after the node had answered."""
    hint = f"{error.hint or ''} {CHANGE_HINT}".strip()
    return IncompleteError(error.code, f"could not verify the change: {error.message}", hint)


def _policy_before(
    session: Session, tenant: Tenant | None, version: int, deadline: float
) -> _Policy:
    """The policy that was in effect for a tenant, or else one without settings."""
    if version == 0:
        return _Policy()
    query = Query(_CHAIN, tenant, Interval(None, version - 1), limit=1)
    if found := _read_policies(session, query, deadline):
        return found[0]
    if tenant is None:
        return _Policy()
    # A log-wide hold is never copied into a tenant's own policy.
    return _policy_before(session, None, version, deadline)._replace(hold=False)


def _read_policies(session: Session, query: Query, deadline: float) -> list[_Policy]:
    found = session.query_labels(query, deadline, False)
    if withheld := found.incomplete:
        raise withheld
    return [_parse_policy(event) for event in found.events]


def _parse_policy(event: LoggedEvent) -> _Policy:
    def read_extension(item: object) -> _Extension:
        one = read_object(item, "until", optional=["before"])
        return _Extension(read_number(one.get("before", event.version)), read_number(one["until"]))

    names = "hold", "lifetimeMs", "minimumAgeMs", "salt"
    try:
        value = read_canonical(
            event.payload, *names, optional=["extensions", "keepUntil", "tenant"]
        )
        require(isinstance(value["hold"], bool), "log-invalid", "hold is neither true nor false")
        extensions = read_list(value.get("extensions", []), _EXTENSIONS_MAX, read_extension)
        if not extensions and "keepUntil" in value:
            # Without a list, the extension covers later events too.
            extensions = [_Extension(math.inf, read_number(value["keepUntil"]))]
        return _Policy(
            event.version,
            to_ms(event.time) or 0,
            read_text(value["salt"]),
            read_number(value["lifetimeMs"]),
            read_number(value["minimumAgeMs"]),
            value["hold"],
            tuple(extensions),
        )
    except VerificationError as cause:
        message = f"the retention event at version {event.version} is malformed"
        raise VerificationError("log-invalid", message) from cause
