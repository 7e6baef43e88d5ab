"""Fetches responses and verifies their snapshots: signature, consistency, witness quorum and age."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple, TypeVar

from .errors import QedError, require
from .head import Head, Prefix, rolled_back, saved_proof
from .notes import Policy
from .payloads import Context
from .proofs import CHAIN, SignedSnapshot, Snapshot, read_list, read_object, read_response
from .query import Query, run_query
from .results import Found
from .times import now_ms
from .transport import NodePool, Request, get, post
from .verify import check_age, check_incremental

Result = TypeVar("Result")
STALE_TRIES = 5
POLL_WAIT = 0.05
QUORUM_MARGIN = 0.25
PUBLISHED_MAX = 8


class Cosigned(NamedTuple):
    signed: SignedSnapshot
    time: int

    @property
    def version(self) -> int:
        return self.signed.snapshot.version


class Accepted(NamedTuple):
    """A verified snapshot S, with consistent checkpoints A ≤ S ≤ B that satisfy the policy."""

    signed: SignedSnapshot
    earlier: Cosigned | None
    later: Cosigned


class Session:
    def __init__(
        self,
        pool: NodePool,
        head: Head,
        policy: Policy,
        max_age: float | None = None,
        as_of: int | None = None,
    ) -> None:
        self.pool, self.head, self.policy = pool, head, policy
        self.max_age, self._as_of = max_age, as_of
        self._cosigned: Cosigned | None = None

    def context(self, deadline: float) -> Context:
        return Context(now_ms(), lambda signed: self.accept(signed, deadline), self._as_of)

    def fetch(
        self, request: Request, names: tuple[str, ...], deadline: float
    ) -> tuple[dict[str, Any], Accepted]:
        """Fetches a response with these fields in the latest snapshot."""
        return self.read_latest(request, partial(read_response, names=names), deadline)

    def read_latest(
        self,
        request: Request,
        parse: Callable[[object], tuple[Result, SignedSnapshot]],
        deadline: float,
    ) -> tuple[Result, Accepted]:
        """Fetches a response that neither predates the head nor exceeds the maximum age.

        A stale node may just be lagging, so this retries on the next with a linearizable read.
        """
        since = self.head.version
        for tries in range(STALE_TRIES):
            # A checkpoint known before the request is no larger than the response, and can date it.
            known = self._cosigned
            try:
                attempt = replace(request, fresh=request.fresh or tries > 0)
                result, signed = parse(self.pool.call(attempt, deadline))
                accepted = self.accept(signed, deadline, since, refresh=tries > 0)
                if not accepted.earlier and known and known.version <= signed.snapshot.version:
                    accepted = accepted._replace(earlier=known)
                dated = accepted.earlier.time if accepted.earlier else None
                check_age(signed.snapshot, dated, self.max_age, now_ms())
                return result, accepted
            except QedError as error:
                is_empty = since >= 0 and error.code == "log-empty"
                rejection = rolled_back("an empty log", since) if is_empty else error
                wait = POLL_WAIT * 2**tries
                is_last = tries == STALE_TRIES - 1 or time.monotonic() + wait >= deadline
                if rejection.code not in ("head-rollback", "head-stale") or is_last:
                    raise rejection from None
            self.pool.next_node()
            time.sleep(wait)
        raise AssertionError("the last try returns or raises")

    def accept(
        self,
        signed: SignedSnapshot,
        deadline: float,
        since: int = -1,
        prefix: Prefix | None = None,
        refresh: bool = False,
        incremental: object = None,
    ) -> Accepted:
        """Verifies a snapshot's signature, consistency and witness quorum.

        `incremental` is an unverified proof, used only if it has the versions that are needed.
        """
        self._extend_head(signed, deadline, since, prefix, incremental)
        version = signed.snapshot.version
        later = self._quorum_of(signed) or (None if refresh else self._cosigned)
        if later is None or later.version < version:
            later = self._await_quorum(version, deadline)
        with self.head.lock:
            known = self._cosigned
            if known is None or (later.version, later.time) > (known.version, known.time):
                self._cosigned = later
        return Accepted(signed, later if later.version == version else None, later)

    def _extend_head(
        self,
        signed: SignedSnapshot,
        deadline: float,
        since: int = -1,
        prefix: Prefix | None = None,
        incremental: object = None,
    ) -> None:
        def proof_of(start: int, end: int) -> object:
            known = incremental if isinstance(incremental, dict) else {}
            if (known.get("start"), known.get("end")) == (start, end):
                return known
            return self.get_incremental(start, end, deadline)

        self.head.accept(signed, since, proof_of, prefix)

    def get_incremental(self, start: int, end: int, deadline: float) -> object:
        return self.pool.call(post("/proofs/incremental", {"start": start, "end": end}), deadline)

    def _quorum_of(self, signed: SignedSnapshot) -> Cosigned | None:
        dated = self.policy.quorum_time(signed.checkpoint, signed.snapshot.time)
        return None if dated is None else Cosigned(signed, dated)

    def _await_quorum(self, version: int, deadline: float) -> Cosigned:
        """Cosignatures arrive with published snapshots, shortly after an append."""
        first = version
        while True:
            response = self.pool.call(
                get(f"/snapshots?from={first}&limit={PUBLISHED_MAX}"), deadline
            )
            listed = read_object(response, "snapshots")["snapshots"]
            published = read_list(listed, PUBLISHED_MAX, SignedSnapshot.from_json)
            for signed in published:
                if signed.snapshot.version >= version and (found := self._quorum_of(signed)):
                    self._extend_head(signed, deadline)
                    return found
            if len(published) == PUBLISHED_MAX:
                first = published[-1].snapshot.version
            elif not published:
                self.pool.next_node()
            has_time = deadline - time.monotonic() > QUORUM_MARGIN
            require(has_time, "cosignatures-missing", "too few witnesses have cosigned")
            time.sleep(POLL_WAIT)

    # --- queries and saved proofs

    def find(self, query: Query, deadline: float, fresh: bool = False) -> Found:
        """For internal queries. Errors carry no result, which callers would take for their own."""
        found = self.search(query, deadline, False, fresh)
        message = f"the log withheld a payload of {query.clauses[0][0]}"
        require(not found.payloads["withheld"], "payload-withheld", message)
        return found

    def search(self, query: Query, deadline: float, keep_proof: bool, fresh: bool = False) -> Found:
        """The caller must check for withheld payloads."""
        pinned: list[Accepted] = []
        pages: list[dict[str, Any]] = []

        def source(fields: dict[str, Any]) -> tuple[dict[str, Any], SignedSnapshot, Context]:
            request = post("/proofs/label", fields)
            if pinned:
                page, signed = read_response(self.pool.call(request, deadline), CHAIN)
            else:
                page, accepted = self.fetch(replace(request, fresh=fresh), CHAIN, deadline)
                signed = accepted.signed
                pinned.append(accepted)
            if keep_proof:
                pages.append(page)
            return page, signed, self.context(deadline)

        found = run_query(query, source)
        if keep_proof:
            saved = self._saved_pages(pages, found.signed_snapshot.snapshot, deadline)
            proof = self.save("label", pinned[0], deadline, request=query.to_json(), pages=saved)
            found = replace(found, proof=proof)
        return found

    def _saved_pages(
        self, pages: list[dict[str, Any]], state: Snapshot, deadline: float
    ) -> list[object]:
        saved: list[object] = []
        largest = state
        for page in pages:
            extension = None
            if erasures := page["erasures"]:
                accepted = self.accept(
                    SignedSnapshot.from_json(erasures["signedSnapshot"]), deadline
                )
                later = accepted.signed.snapshot
                if later.version > state.version:
                    smaller, largest = sorted((largest, later), key=lambda one: one.version)
                    proof = self.consistency_proof(smaller, largest, deadline)
                    extension = {"incremental": proof, **self._quorum_field(accepted, deadline)}
            saved.append({"response": page, "extension": extension})
        return saved

    def consistency_proof(self, start: Snapshot, end: Snapshot, deadline: float) -> object:
        """Fetches and verifies the proof between two verified snapshots."""
        if start == end:
            return {"start": start.version, "end": end.version, "hashes": []}
        proof = self.get_incremental(start.version, end.version, deadline)
        check_incremental(proof, start, end)
        return proof

    def save(
        self, kind: str, accepted: Accepted, deadline: float, **fields: object
    ) -> dict[str, Any]:
        """Builds a proof that verifies offline under the session's policy."""
        quorum = self._quorum_field(accepted, deadline)
        return saved_proof(kind, self.head.log.vkey, **fields, **quorum)

    def _quorum_field(self, accepted: Accepted, deadline: float) -> dict[str, object]:
        if self.policy.quorum is None:
            return {}
        signed, earlier, later = accepted

        def linked(cosigned: Cosigned) -> dict[str, object]:
            other = cosigned.signed
            start, end = sorted((other.snapshot, signed.snapshot), key=lambda one: one.version)
            proof = self.consistency_proof(start, end, deadline)
            return {"signedSnapshot": other.to_json(), "incremental": proof}

        dated = linked(earlier) if earlier and earlier != later else None
        return {"quorum": {**linked(later), "earlier": dated}}
