"""Verifies append receipts against the writer's own request.

See docs/reference/spec.md, section 8, Append.
"""

import re
from base64 import b64encode
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, NamedTuple

from .caveats import CaveatCode
from .errors import IncompleteError, QedError, check_is_list, require
from .headers import (
    GIVEN_MAX,
    HEADER_TAG,
    ZERO,
    Header,
    Kind,
    Payload,
    Reader,
    Tenant,
    blind,
    bytes_of,
    is_name,
    label_digest,
    parse_header,
    tenant_id,
)
from .payloads import open_event
from .proofs import (
    Entry,
    SignedSnapshot,
    Snapshot,
    read_base64,
    read_digest,
    read_event,
    read_list,
    read_number,
    read_object,
    read_response,
    read_writer,
)
from .results import require_kept
from .times import SKEW_MS, to_datetime, to_ms
from .trees import Tree, are_included, digest_of, root_before, u64
from .verdict import Verdict
from .verify import check_included

EVENTS_MAX = 10_000
MISMATCH = "receipt-mismatch"
_RECEIPT = "version", "seed", "writer", "time", "hyperDigest", "indexDigest", "headers", "history"
_SALT_TAG = b"qed header salt v2".ljust(24, b"\0")


@dataclass(frozen=True, slots=True)
class Event:
    """An event to append. `tenant` overrides that of the client."""

    payload: Payload
    labels: Sequence[str] = ()
    tenant: str | Tenant | None = None


@dataclass(frozen=True, slots=True)
class Added:
    """An event that is proven to be in the log with its tenant and labels."""

    version: int
    time: datetime
    event_digest: bytes
    writer: str
    is_stored: bool
    signed_snapshot: SignedSnapshot = field(repr=False)
    _proof: str | None = field(default=None, repr=False)
    _skipped: tuple[CaveatCode, ...] = field(default=(), repr=False)
    incomplete: IncompleteError | None = field(default=None, compare=False)
    """Why the receipt is only partly verified. The event is logged: do not resend it."""

    @property
    def verdict(self) -> Verdict:
        """The status is `verified`, unless `incomplete` is set."""
        return Verdict("incomplete" if self.incomplete else "verified", self._skipped)

    def save(self) -> str:
        """Returns the receipt as a document for `Verifier` or `qed verify`. Needs `keep_proof`.

        It reveals the labels, tenant keys and salts of the whole request.
        """
        return require_kept(self._proof)

    def to_json(self) -> dict[str, Any]:
        """The fields that the results of all SDKs have, for `json.dumps`. It is not a proof."""
        return {
            "version": self.version,
            "time": to_ms(self.time),
            "eventDigest": self.event_digest.hex(),
            "writer": self.writer,
            "verified": self.incomplete is None,
            "signedSnapshot": self.signed_snapshot.to_json(),
        }


class SentEvent(NamedTuple):
    payload_digest: bytes
    labels: Sequence[str]
    tenant: Tenant | None
    must_be_stored: bool

    def to_json(self) -> dict[str, Any]:
        digest, tenant = self.payload_digest.hex(), self.tenant and self.tenant.to_json()
        return {"payloadDigest": digest, "labels": list(self.labels), "tenant": tenant}


@dataclass(frozen=True, slots=True)
class AppendRequest:
    events: Sequence[SentEvent]
    key: bytes | None
    """The idempotency key. None for a saved receipt, which proves the events, not the request."""
    created_at: int | None = None
    """When a random idempotency key was generated."""
    writer: str | None = None
    lifetime_min_ms: int = 0


@dataclass(frozen=True, slots=True)
class Receipt:
    """Events whose inclusion is proven."""

    entries: list[Entry]
    headers: list[Header]
    history: list[bytes]

    @property
    def prefix(self) -> Tree:
        """The log before these events."""
        return Tree(self.entries[0].version, root_before(self.entries[0].version, self.history))

    def to_json(self) -> dict[str, Any]:
        """The saved form. It has no seed, which would reveal the salts of other events."""
        entries = [
            {**entry.to_json(), "header": b64encode(header.data).decode()}
            for entry, header in zip(self.entries, self.headers)
        ]
        return {"entries": entries, "history": [one.hex() for one in self.history]}

    def added(
        self, signed: SignedSnapshot, proof: str | None, skipped: tuple[CaveatCode, ...]
    ) -> list[Added]:
        return [
            Added(
                one.version,
                to_datetime(one.time),
                one.event_digest,
                header.writer,
                header.is_stored,
                signed,
                proof,
                skipped,
            )
            for one, header in zip(self.entries, self.headers)
        ]


def batch_of(events: Iterable[Event | Payload]) -> list[Event]:
    check_is_list("events", events)
    batch = [event if isinstance(event, Event) else Event(event) for event in events]
    if not batch:
        raise QedError("batch-empty", "no events to add")
    for event in batch:
        check_is_list("labels", event.labels)
        if not len(set(event.labels)) == len(event.labels) <= GIVEN_MAX:
            raise QedError("bad-request", f"an event has at most {GIVEN_MAX} labels, all distinct")
    return [replace(event, payload=bytes_of(event.payload)) for event in batch]


def key_bytes(text: str) -> bytes:
    if text != text.strip() or not is_name(text, 200):
        message = "key must be 1 to 200 bytes without control characters or surrounding whitespace"
        raise QedError("bad-request", message)
    if re.fullmatch("[0-9a-f]{32}", text):
        return bytes.fromhex(text)
    return digest_of(b"qed idempotency key v1\0", text.encode())[:16]


def read_append(value: object) -> tuple[dict[str, Any], SignedSnapshot]:
    return read_response(value, ("receipt", "versions"))


def open_append(response: dict[str, Any], request: AppendRequest, state: Snapshot) -> Receipt:
    """Steps 1 to 3."""
    receipt = open_receipt(response["receipt"], request, state)
    versions = read_list(response["versions"], 2, read_number)
    is_same = versions == [receipt.entries[0].version, receipt.entries[-1].version]
    require(is_same, MISMATCH, "the response differs from its receipt")
    return receipt


def open_receipt(value: object, request: AppendRequest, state: Snapshot) -> Receipt:
    item = read_object(value, *_RECEIPT)
    first, time = read_number(item["version"]), read_number(item["time"])
    hyper, index = read_digest(item["hyperDigest"]), read_digest(item["indexDigest"])
    history = read_list(item["history"], 128, read_digest)
    writer = read_writer(item["writer"]).encode()
    reader = Reader(read_base64(item["headers"]), MISMATCH)
    require(item["seed"] is not None, MISMATCH, "missing or unexpected seed")
    salt_key = digest_of(b"qed salt key v2\0", read_digest(item["seed"], 16), request.key or ZERO)
    entries, headers = [], []
    for i, event in enumerate(request.events):
        salt = digest_of(_SALT_TAG, u64(i), salt_key)
        header = HEADER_TAG + salt + _expand(reader, event, first + i, time, writer)
        headers.append(parse_header(header, MISMATCH))
        digest = blind(event.payload_digest, event.tenant)
        entries.append(Entry(first + i, digest, hyper, time, index, digest_of(header), Kind.CLIENT))
    reader.end()
    hashes = {entry.version: entry.hash for entry in entries}
    is_included = are_included(hashes, state.version + 1, history, state.history_digest)
    require(is_included, MISMATCH, "the receipt does not prove the events of this request")
    _check_expectations(request, headers, time)
    return Receipt(entries, headers, history)


def open_saved_receipt(
    value: object, first: int, sent: list[SentEvent], state: Snapshot
) -> Receipt:
    item = read_object(value, "entries", "history")
    events = read_list(item["entries"], EVENTS_MAX, read_event)
    entries, history = [one.entry for one in events], read_list(item["history"], 128, read_digest)
    is_bare = all(one.payload is None and one.erased_by is None for one in events)
    require(is_bare, "proof-malformed", "a receipt has a payload or an erasure")
    check_included(entries, history, state)
    headers = [open_event(one, None).header for one in events]
    require(len(events) == len(sent), MISMATCH, "the receipt has another number of events")
    for version, (entry, header, event) in enumerate(zip(entries, headers, sent), first):
        given = list(header.links)[1 : len(header.links) - header.derived_count]
        is_same = (
            (entry.version, entry.kind) == (version, Kind.CLIENT)
            and entry.event_digest == blind(event.payload_digest, event.tenant)
            and header.tenant_id == tenant_id(event.tenant)
            and given == [label_digest(label, event.tenant) for label in event.labels]
        )
        require(is_same, MISMATCH, f"version {version} is another event")
    return Receipt(entries, headers, history)


def _expand(reader: Reader, event: SentEvent, version: int, time: int, writer: bytes) -> bytes:
    """Rebuilds the fields of a header that follow the salt."""

    def link() -> bytes:
        position = reader.varint()
        if position == 0:
            return ZERO
        distance = reader.varint()
        reader.expect(position <= version and 0 < distance <= version, "invalid link")
        return u64(position) + u64(version - distance)

    stored, lifetime = reader.take(1), reader.varint()
    parts = [tenant_id(event.tenant), stored, u64(time + lifetime if lifetime else 0)]
    parts += [bytes([len(writer)]), writer, link(), bytes([len(event.labels)])]
    parts += [label_digest(label, event.tenant) + link() for label in event.labels]
    derived = reader.take(1)
    return b"".join([*parts, derived, *(reader.take(16) + link() for _ in range(derived[0]))])


def _check_expectations(request: AppendRequest, headers: list[Header], time: int) -> None:
    name, _, gateway = headers[0].writer.partition("@")
    is_writer = request.writer in (None, name) and not gateway
    require(is_writer, MISMATCH, f"the log recorded the writer {headers[0].writer!r}")
    for header in headers:
        is_retained = header.expires_at == 0 or header.expires_at - time >= request.lifetime_min_ms
        require(is_retained, MISMATCH, "a payload expires earlier than expected")


def check_receipt(receipt: Receipt, request: AppendRequest, now: int) -> None:
    """Steps 4 to 6, which can only make the result incomplete."""
    has_key = request.key != ZERO
    require(has_key, "receipt-keyless", "without an idempotency key, the receipt may be a replay")
    time = max(entry.time for entry in receipt.entries)
    is_timely = (request.created_at or 0) - SKEW_MS <= time <= now + SKEW_MS
    require(is_timely, "receipt-time", "the log's clock differs by more than 5 minutes")
    for event, header in zip(request.events, receipt.headers):
        is_stored = header.is_stored or not event.must_be_stored
        require(is_stored, "payload-not-stored", "the log stored only the digest of a payload")


def mark_incomplete(
    added: list[Added], receipt: Receipt, request: AppendRequest, now: int
) -> list[Added]:
    try:
        check_receipt(receipt, request, now)
    except IncompleteError as cause:
        # A possible replay proves no part of this append.
        if cause.code == "receipt-keyless":
            raise
        hint = f"The events are logged from version {added[0].version}. Do not resend them."
        error = IncompleteError(cause.code, cause.message, hint)
        return [replace(one, incomplete=error) for one in added]
    return added
