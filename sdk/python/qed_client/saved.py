"""Formats saved proofs and verifies them offline (docs/reference/spec.md, section 9)."""

import json
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime
from typing import Any

from .caveats import skipped_checks
from .chains import Interval, Order
from .errors import IncompleteError, QedError, check_switches, require, require_complete
from .headers import Payload, Tenant, bytes_of, lookup_digest
from .notes import Key
from .payloads import Context
from .proofs import (
    CHAIN,
    MEMBERSHIP,
    SignedSnapshot,
    malformed,
    parse_json,
    read_digest,
    read_list,
    read_membership,
    read_nullable,
    read_number,
    read_object,
    read_text,
)
from .query import Labels, Query, clauses_of, has_tenant, run_query
from .receipts import (
    Added,
    AppendRequest,
    Event,
    SentEvent,
    batch_of,
    mark_incomplete,
    open_saved_receipt,
)
from .results import Incremental, LabelResult, Membership, SnapshotPair, membership_of
from .times import Time, now_ms, to_ms
from .trees import digest_of
from .trust import Trust, offline_error, read_trust
from .verify import check_age, check_consistency, check_membership, check_snapshot

FORMAT = "qed-proof/v3"
LINE_BYTES_MAX = 64 * 2**20
ANCHORS_MAX = 16


def format_proof(kind: str, key: Key, request: object, head: SignedSnapshot, *rest: object) -> str:
    first = {"format": FORMAT, "kind": kind, "vkey": key.vkey, "request": request}
    lines = first | {"head": head.to_json()}, *rest
    return "".join(json.dumps(line, separators=(",", ":")) + "\n" for line in lines)


class _ProofReader:
    """Supplies the responses of a file. They are not verified until `finish` has returned."""

    def __init__(self, proof: str | bytes, kind: str, trust: Trust) -> None:
        self._data = bytes_of(proof)
        self._lines, self._trust = deque(self._data.split(b"\n")), trust
        if self._lines.pop():
            raise malformed("missing final newline")
        first = self._line("format", "kind", "vkey", "request", "head")
        if first["format"] != FORMAT:
            raise malformed(f"the format is not {FORMAT}")
        require(first["kind"] == kind, "query-mismatch", f"the proof is not of kind {kind}")
        self.request: object = first["request"]
        self.head = self._largest = SignedSnapshot.from_json(first["head"])
        self._errors: dict[SignedSnapshot, QedError | None] = {}
        self._open(self.head, "key-revoked")

    @property
    def text(self) -> str:
        """The whole file, which is known to be UTF-8 once `finish` has returned."""
        return self._data.decode()

    def _line(self, *names: str) -> dict[str, Any]:
        if not self._lines or len(self._lines[0]) > LINE_BYTES_MAX:
            raise malformed("a line is missing or too long")
        return read_object(parse_json(self._lines.popleft()), *names)

    def _open(self, signed: SignedSnapshot, *tolerated: str) -> None:
        error = offline_error(self._trust, check_snapshot(signed, self._trust, "stored"))
        if error and error.code not in tolerated:
            raise error
        self._errors[signed] = error

    def _connect(self, signed: SignedSnapshot, line: dict[str, Any]) -> None:
        trees = sorted((signed.snapshot.tree, self._largest.snapshot.tree))
        check_consistency(read_list(line["consistency"], 64, read_digest), *trees)

    def response(self) -> object:
        return self._line("response")["response"]

    def accept(self, further: SignedSnapshot) -> None:
        self._open(further, "key-revoked")
        self._connect(further, self._line("consistency"))
        if further.snapshot.version > self._largest.snapshot.version:
            self._largest = further

    def finish(self) -> int | None:
        """Verifies the anchors and the quorum. Returns the time that dates the head, if any."""
        if len(self._lines) > ANCHORS_MAX:
            raise malformed("it has surplus lines")
        candidates = {self.head, self._largest}
        while self._lines:
            line = self._line("anchor", "consistency")
            anchor = SignedSnapshot.from_json(line["anchor"])
            self._open(anchor, "key-revoked", "history-lost")
            self._connect(anchor, line)
            candidates.add(anchor)
        cosigned = []
        for one in candidates:
            time = self._trust.quorum_time(one.checkpoint, one.snapshot.time)
            if time is not None and not self._errors[one]:
                cosigned.append((one.snapshot.version, time))
        if all(version < self._largest.snapshot.version for version, _ in cosigned):
            missing = IncompleteError("cosignatures-missing", "too few witnesses have cosigned")
            raise self._errors[self._largest] or missing
        return max(
            (time for at, time in cosigned if at <= self.head.snapshot.version), default=None
        )


class Verifier:
    """Verifies saved proofs without network access. The options are those of `Client`.

    An attacker can edit the request and the keys in a file, so the caller supplies its own.
    """

    def __init__(
        self,
        *,
        trust: str,
        allow_incomplete: bool = False,
        tenant: Tenant | None = None,
        max_age: float | None = None,
        payloads_as_of: datetime | None = None,
    ) -> None:
        check_switches(allow_incomplete=allow_incomplete)
        self._allow_incomplete = allow_incomplete
        self._trust = read_trust(trust)
        self._skipped = skipped_checks(self._trust, max_age)
        self._tenant = _with_key(tenant)
        self._max_age, self._as_of = max_age, to_ms(payloads_as_of)

    @contextmanager
    def _read(self, proof: str | bytes, kind: str) -> Iterator[_ProofReader]:
        file = _ProofReader(proof, kind, self._trust)
        yield file
        check_age(file.head.snapshot, file.finish(), self._max_age, now_ms())

    def snapshot(self, proof: str | bytes) -> SignedSnapshot:
        """Verifies a saved snapshot, such as a head file."""
        with self._read(proof, "snapshot") as file:
            read_object(file.request)
        return file.head

    def membership(
        self, proof: str | bytes, payload: Payload, *, version: int | None = None
    ) -> Membership:
        """Verifies a saved proof of the payload's inclusion or absence. Check `exists`.

        An absence from a tenant is only `partial`, because the file cannot confirm the tenant key.
        """
        digest = lookup_digest(payload, self._tenant)
        with self._read(proof, "membership") as file:
            request = read_object(file.request, "eventDigest", "version", optional=["tenantName"])
            if "tenantName" in request:
                name = read_text(request["tenantName"])
                message = f"the proof is for the tenant {name!r}, but none was specified"
                require(self._tenant is not None, "tenant-unproven", message)
            _check_request(request["eventDigest"] == digest.hex())
            response = read_membership(read_object(file.response(), *MEMBERSHIP))
            check_membership(response, digest, file.head.snapshot)
        found = membership_of(digest, response.entry, file.head, version)
        message = "a membership proof does not prove the tenant: use a receipt or a saved query"
        require(not found.exists or self._tenant is None, "tenant-unproven", message)
        found = replace(found, _is_key_unconfirmed=self._tenant is not None)
        return replace(found, _proof=file.text, _skipped=self._skipped)

    def incremental(self, proof: str | bytes) -> Incremental:
        """Verifies that the log only grew between the two snapshots of a saved proof."""
        with self._read(proof, "incremental") as file:
            version = read_number(read_object(file.request, "start")["start"])
            start = SignedSnapshot.from_json(file.response())
            _check_request(start.snapshot.version == version <= file.head.snapshot.version)
            file.accept(start)
        return Incremental(SnapshotPair(start, file.head), file.text, self._skipped)

    def receipt(self, proof: str | bytes, events: Iterable[Event | Payload]) -> list[Added]:
        """Verifies that exactly these events were logged at consecutive versions."""
        sent = [
            SentEvent(
                digest_of(bytes_of(one.payload)),
                one.labels,
                _with_key(one.tenant) or self._tenant,
                must_be_stored=False,
            )
            for one in batch_of(events)
        ]
        with self._read(proof, "receipt") as file:
            request = read_object(file.request, "from", "events")
            first = read_number(request["from"])
            receipt = open_saved_receipt(file.response(), first, sent, file.head.snapshot)
            _check_request(request["events"] == [one.to_json() for one in sent])
        added = receipt.added(file.head, file.text, self._skipped)
        added = mark_incomplete(added, receipt, AppendRequest(sent, None), now_ms())
        return require_complete(added, added[0].incomplete, self._allow_incomplete)

    def find_by_label(
        self,
        proof: str | bytes,
        labels: Labels = (),
        *,
        from_: int | None = None,
        to: int | None = None,
        logged_since: Time | None = None,
        logged_until: Time | None = None,
        order: Order = "desc",
        limit: int | None = None,
    ) -> LabelResult:
        """Runs `Client.find_by_label` again on the saved pages.

        Without bounds and a limit, the result is incomplete if those of the file exclude events.
        """
        clauses = clauses_of(labels)
        interval = Interval(from_, to, to_ms(logged_since), to_ms(logged_until, is_end=True))
        expects_whole = interval == Interval() and limit is None
        query = Query(
            clauses, self._tenant if has_tenant(clauses) else None, interval, order, limit
        )
        with self._read(proof, "label") as file:
            if expects_whole:
                query = _with_saved_bounds(query, file.request)
            _check_request(file.request == query.to_json())
            context = Context(now_ms(), file.accept, self._as_of)
            found = run_query(
                query,
                lambda _: (read_object(file.response(), *CHAIN), file.head, context),
                expects_whole,
            )
        found = replace(found, _proof=file.text, _skipped=self._skipped)
        return require_complete(found, found.incomplete, self._allow_incomplete)


def _with_saved_bounds(query: Query, request: object) -> Query:
    fields = read_object(request, *query.to_json())
    bounds = [read_nullable(fields[name], read_number) for name in query.interval.to_json()]
    try:
        interval = Interval(*bounds)
    except QedError as error:
        raise malformed(error.message) from None
    return replace(query, interval=interval, limit=read_nullable(fields["limit"], read_number))


def _check_request(is_same: bool) -> None:
    require(is_same, "query-mismatch", "the proof is for another request")


def _with_key(tenant: str | Tenant | None) -> Tenant | None:
    if isinstance(tenant, str):
        raise QedError("bad-request", "offline verification needs a Tenant with its key")
    return tenant
