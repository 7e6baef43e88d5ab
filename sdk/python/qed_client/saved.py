"""Verifies saved proofs offline (docs/reference/spec.md, section 9)."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from functools import partial
from typing import Any

from .chains import Interval, Order
from .errors import QedError, check_switches, require, require_complete
from .headers import Tenant, bytes_of, lookup_digest
from .notes import parse_log_key, policy_for
from .payloads import Context
from .proofs import (
    CHAIN,
    MEMBERSHIP,
    SignedSnapshot,
    Snapshot,
    malformed,
    read_digest,
    read_membership,
    read_object,
    read_response,
)
from .query import Labels, Query, clauses_of, has_tenant, run_query
from .receipts import (
    Added,
    AppendRequest,
    Event,
    SentEvent,
    batch_of,
    idempotency_key,
    mark_incomplete,
    open_receipt,
)
from .results import Found, Incremental, Membership, membership_of
from .times import now_ms, to_ms
from .trees import digest_of
from .verify import check_age, check_incremental, check_membership, check_snapshot


class Verifier:
    """Verifies parsed JSON documents without network access. The options are those of `Client`.

    An attacker can edit the request and the keys in a file, so the caller supplies its own.
    """

    def __init__(
        self,
        *,
        vkey: str,
        policy: str | None = None,
        allow_incomplete: bool = False,
        tenant: Tenant | None = None,
        max_age: float | None = None,
        payloads_as_of: datetime | None = None,
    ) -> None:
        check_switches(allow_incomplete=allow_incomplete)
        self._allow_incomplete = allow_incomplete
        self._log = parse_log_key(vkey)
        self._policy = policy_for(self._log, policy)
        self._tenant = _with_key(tenant)
        self._max_age, self._as_of = max_age, to_ms(payloads_as_of)

    def snapshot(self, document: object) -> SignedSnapshot:
        saved = _read_saved(document, "snapshot", "signedSnapshot")
        return self._accept(SignedSnapshot.from_json(saved["signedSnapshot"]), saved)

    def membership(
        self, document: object, payload: bytes | str, *, version: int | None = None
    ) -> Membership:
        saved = _read_saved(document, "membership", "request", "membership")
        response, signed = read_response(saved["membership"], MEMBERSHIP)
        proof, digest = read_membership(response), lookup_digest(payload, self._tenant)
        check_membership(proof, digest, self._accept(signed, saved).snapshot)
        found = membership_of(digest, proof.entry, signed, version)
        message = "a membership proof does not prove the tenant: use a receipt or a saved query"
        require(not found.exists or self._tenant is None, "tenant-unproven", message)
        return found

    def incremental(self, document: object) -> Incremental:
        saved = _read_saved(document, "incremental", "start", "end", "incremental")
        start, end = (SignedSnapshot.from_json(saved[name]) for name in ("start", "end"))
        check_snapshot(start, self._log)
        check_incremental(saved["incremental"], start.snapshot, self._accept(end, saved).snapshot)
        return Incremental(start, end, saved)

    def receipt(
        self, document: object, events: Iterable[Event | bytes | str], *, key: str | None = None
    ) -> list[Added]:
        """Verifies an append of exactly these events. Without `key`, any such append passes."""
        saved = _read_saved(document, "receipt", "request", "receipt", "signedSnapshot")
        fields = read_object(saved["request"], "idempotencyKey", "events")
        sent = [
            SentEvent(
                digest_of(bytes_of(one.payload)),
                one.labels,
                _with_key(one.tenant) or self._tenant,
                must_be_stored=False,
            )
            for one in batch_of(events)
        ]
        saved_key = read_digest(fields["idempotencyKey"], 16)
        request = AppendRequest(sent, saved_key if key is None else idempotency_key(key))
        signed = self._accept(SignedSnapshot.from_json(saved["signedSnapshot"]), saved)
        receipt = open_receipt(saved["receipt"], request, signed.snapshot)
        added = mark_incomplete(receipt.added(signed), receipt, request, now_ms())
        return require_complete(added, added[0].incomplete, self._allow_incomplete)

    def find(
        self,
        document: object,
        labels: Labels = (),
        *,
        first: int | None = None,
        last: int | None = None,
        since: datetime | None = None,
        until: datetime | None = None,
        order: Order = "desc",
        limit: int | None = None,
    ) -> Found:
        """Runs a query again on the saved pages. The arguments are those of `Client.find`."""
        clauses, interval = clauses_of(labels), Interval(first, last, to_ms(since), to_ms(until))
        query = Query(
            clauses, self._tenant if has_tenant(clauses) else None, interval, order, limit
        )
        saved = _read_saved(document, "label", "request", "pages")
        if isinstance(saved["request"], dict) and saved["request"].get("byField") is True:
            message = "cannot verify a saved query by field"
            raise QedError("bad-request", message, "Use qed client verify.")
        require(
            saved["request"] == query.to_json(), "query-mismatch", "the proof is for another query"
        )
        if not isinstance(saved["pages"], list):
            raise malformed("pages is not a list")
        pages = saved["pages"][::-1]
        # The pinned snapshot, then the largest one so far.
        states: list[Snapshot] = []

        def extend(extension: object, signed: SignedSnapshot) -> None:
            check_snapshot(signed, self._log)
            if signed.snapshot.version > states[0].version:
                fields = read_object(extension, "incremental", optional=["quorum"])
                smaller, states[1] = sorted(
                    (states[1], signed.snapshot), key=lambda one: one.version
                )
                check_incremental(fields["incremental"], smaller, states[1])
                self._check_quorum(signed, fields)

        def source(_: object) -> tuple[dict[str, Any], SignedSnapshot, Context]:
            require(len(pages) > 0, "query-mismatch", "the proof lacks a page")
            item = read_object(pages.pop(), "response", "extension")
            page, signed = read_response(item["response"], CHAIN)
            if not states:
                states.extend([self._accept(signed, saved).snapshot] * 2)
            return page, signed, Context(now_ms(), partial(extend, item["extension"]), self._as_of)

        found = run_query(query, source)
        require(not pages, "query-mismatch", "the proof has a surplus page")
        return require_complete(found, found.incomplete, self._allow_incomplete)

    def _accept(self, signed: SignedSnapshot, saved: dict[str, Any]) -> SignedSnapshot:
        check_snapshot(signed, self._log)
        check_age(signed.snapshot, self._check_quorum(signed, saved), self._max_age, now_ms())
        return signed

    def _check_quorum(self, signed: SignedSnapshot, fields: dict[str, Any]) -> int | None:
        """Returns the time that dates the snapshot, if any."""
        state, checkpoints = signed.snapshot, [signed]
        if "quorum" in fields:
            quorum, later = read_response(fields["quorum"], ("incremental", "earlier"))
            check_snapshot(later, self._log)
            check_incremental(quorum["incremental"], state, later.snapshot)
            checkpoints = [later]
            if quorum["earlier"] is not None:
                link, earlier = read_response(quorum["earlier"], ("incremental",))
                check_snapshot(earlier, self._log)
                check_incremental(link["incremental"], earlier.snapshot, state)
                checkpoints.append(earlier)
        times = [state.time] if self._policy.quorum is None else []
        for one in checkpoints:
            time = self._policy.quorum_time(one.checkpoint, state.time)
            require(time is not None, "cosignatures-missing", "too few witnesses have cosigned")
            if time is not None and one.snapshot.version <= state.version:
                times.append(time)
        return max(times, default=None)


def _read_saved(document: object, kind: str, *names: str) -> dict[str, Any]:
    if not isinstance(document, dict) or document.get("format") != "qed-proof/v2":
        raise malformed("the format is not qed-proof/v2")
    require(document.get("kind") == kind, "query-mismatch", f"the proof is not of kind {kind}")
    return read_object(document, *names, optional=list(document.keys() - names))


def _with_key(tenant: str | Tenant | None) -> Tenant | None:
    if isinstance(tenant, str):
        raise QedError("bad-request", "offline verification needs a Tenant with its key")
    return tenant
