"""Tracks the latest verified snapshot.

Every other snapshot must be consistent with it, and the log's latest must not be older.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path
from tempfile import mkstemp
from threading import Lock
from typing import Any

from .errors import QedError, VerificationError
from .notes import Key
from .proofs import INCREMENTAL, SignedSnapshot, read_digest, read_list, read_object
from .trees import consistency_roots, start_of_half
from .verify import check_incremental, check_snapshot

VERIFIED_MAX = 1_024
Fetch = Callable[[int, int], object]
"""Fetches the incremental proof between two versions."""
Prefix = tuple[int, bytes]
"""The size and root of a smaller tree that is already proven to be a prefix of a snapshot."""


class Head:
    def __init__(
        self,
        log: Key,
        file: str | os.PathLike[str] | None = None,
        known: SignedSnapshot | None = None,
    ) -> None:
        if file is not None and known is not None:
            raise QedError("bad-request", "pass either head or head_file")
        # The application may change its working directory, and a save would replace a link.
        self._file = None if file is None else Path(os.path.realpath(file))
        self.lock = Lock()
        """Guards head updates."""
        self.log = log
        known = known or self._load()
        # Verified states, which need no further proof.
        self._verified: dict[int, SignedSnapshot] = {}
        self.newest: SignedSnapshot | None = None
        if known is not None:
            check_snapshot(known, self.log)
            self._remember(known)
        self._saved: SignedSnapshot | None = self.newest

    @property
    def version(self) -> int:
        """The head version, or -1."""
        return -1 if self.newest is None else self.newest.snapshot.version

    def accept(
        self, signed: SignedSnapshot, since: int, fetch: Fetch, prefix: Prefix | None
    ) -> None:
        """Verifies a snapshot's signature and consistency.

        Rejects versions below `since`, which is -1 for historical queries.
        """
        version = signed.snapshot.version
        with self.lock:
            known = self._verified.get(version)
            if known != signed:
                check_snapshot(signed, self.log)
            if version < since:
                raise rolled_back(f"version {version} as its latest", since)
            if self.newest is not None:
                self._check_consistency(known or self.newest, signed, fetch, prefix)
            self._remember(signed)
            if self._file is not None and self.newest != self._saved:
                self._save(self._file)

    def _remember(self, signed: SignedSnapshot) -> None:
        if len(self._verified) >= VERIFIED_MAX:
            self._verified.clear()
        self._verified[signed.snapshot.version] = signed
        # At the same version, the newer note may have more cosignatures.
        if signed.snapshot.version >= self.version:
            self.newest = signed

    def _check_consistency(
        self, known: SignedSnapshot, received: SignedSnapshot, fetch: Fetch, prefix: Prefix | None
    ) -> None:
        """One of the two states extends the other."""
        older, newer = sorted((known, received), key=lambda signed: signed.snapshot.version)
        start, end = older.snapshot, newer.snapshot
        response: object = None
        try:
            if start.version != end.version:
                if prefix != (start.version + 1, start.history_digest):
                    response = fetch(start.version, end.version)
                    check_incremental(response, start, end)
            elif start.history_digest != end.history_digest:
                message = f"the log signed two histories for version {start.version}"
                raise VerificationError("consistency-mismatch", message)
        except VerificationError as rejection:
            rejection.evidence = evidence_of(self.log, older, newer, response)
            raise

    def _load(self) -> SignedSnapshot | None:
        if self._file is None or not self._file.exists():
            return None
        try:
            saved = json.loads(self._file.read_text())
            return SignedSnapshot.from_json(saved["signedSnapshot"])
        except (OSError, ValueError, KeyError, TypeError, VerificationError) as cause:
            message = f"the head in {self._file} cannot be read: {cause}"
            raise QedError("store-failed", message) from cause

    def _save(self, file: Path) -> None:
        """Replaces the file atomically. It has the form of a saved snapshot."""
        assert self.newest is not None
        document = saved_proof("snapshot", self.log.vkey, signedSnapshot=self.newest.to_json())
        try:
            draft, name = mkstemp(prefix=f"{file.name}.", dir=file.parent)
            try:
                with os.fdopen(draft, "w") as out:
                    out.write(json.dumps(document) + "\n")
                    out.flush()
                    os.fsync(out.fileno())
                os.replace(name, file)
            except OSError:
                os.unlink(name)
                raise
        except OSError as cause:
            raise QedError("store-failed", f"cannot save the head: {cause}") from cause
        self._saved = self.newest


def rolled_back(received: str, since: int) -> VerificationError:
    message = f"the log returned {received}, but version {since} was verified before"
    return VerificationError("head-rollback", message)


def saved_proof(kind: str, vkey: str, **fields: object) -> dict[str, Any]:
    """A document that `qed client verify` verifies offline (docs/reference/spec.md, section 9)."""
    return {"format": "qed-proof/v2", "kind": kind, "vkey": vkey, **fields}


def evidence_of(
    log: Key, older: SignedSnapshot, newer: SignedSnapshot, response: object
) -> dict[str, Any]:
    """Builds evidence from two conflicting snapshots (docs/reference/spec.md, section 9)."""
    start, end = older.snapshot, newer.snapshot
    notes = [older.checkpoint, newer.checkpoint]
    evidence = {"format": "qed-evidence/v2", "vkey": log.vkey, "notes": notes}
    if start.version == end.version:
        return {**evidence, "kind": "split-view"}
    try:
        hashes = read_list(read_object(response, *INCREMENTAL)["hashes"], 64, read_digest)
    except VerificationError:
        hashes = []
    sizes = start.version + 1, end.version + 1
    # The newer tree's root at the older size, if it provably differs from the signed one.
    root = None
    roots = consistency_roots(sizes[0], start.history_digest, sizes[1], hashes)
    half = start_of_half(*sizes, end.hash, newer.audit)
    if roots is not None and roots[1] == end.history_digest and roots[0] != start.history_digest:
        root = roots[0]
    elif half is not None and half[0] != start.history_digest:
        root, hashes = half[0], [half[1]]
    return {
        **evidence,
        "kind": "inconsistent",
        "startRoot": None if root is None else root.hex(),
        "hashes": [one.hex() for one in hashes],
    }
