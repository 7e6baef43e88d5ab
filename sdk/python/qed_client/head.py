"""Tracks the latest verified snapshot.

Every other snapshot must be consistent with it, and the log's latest must not be older.
"""

import json
import os
from collections.abc import Callable
from pathlib import Path
from tempfile import mkstemp
from threading import Lock
from typing import Any

from .errors import IncompleteError, QedError, VerificationError
from .notes import Key
from .proofs import SignedSnapshot
from .saved import format_proof
from .trees import Tree, consistency_roots, start_of_half
from .trust import Head, Trust, offline_error, outdated
from .verify import check_consistency, check_snapshot

VERIFIED_MAX = 1_024
Fetch = Callable[[Tree, Tree], list[bytes]]
"""Fetches the unverified consistency proof between two trees."""


class Tracker:
    def __init__(
        self,
        trust: Trust,
        file: str | os.PathLike[str] | None = None,
        known: SignedSnapshot | None = None,
    ) -> None:
        if file is not None and known is not None:
            raise QedError("bad-request", "pass either head or head_file")
        # The application may change its working directory, and a save would replace a link.
        self._file = None if file is None else Path(os.path.realpath(file))
        self.lock = Lock()
        """Guards head updates."""
        self.trust = trust
        self.newest = known or self._load()
        self.key = trust.log
        """The key that signed the head."""
        # The trees that the next head must extend.
        self._required = [cut.tree for cut in trust.past[:1] if cut.tree.size > 0]
        self._loss: QedError | None = None
        # Prefixes of the head, which need no further proof.
        self._verified: dict[int, tuple[SignedSnapshot, Head]] = {}
        if self.newest is not None:
            head = check_snapshot(self.newest, trust, "stored")
            self.key, error = head.key, offline_error(trust, head)
            if error and error.code == "history-lost":
                self._loss = error
            else:
                self._required.append(head.tree)

    @property
    def version(self) -> int:
        """The latest version that the log is known to have, or -1."""
        return max((tree.size for tree in self._required), default=0) - 1

    @property
    def live_key(self) -> Key:
        return self.key if self.key == self.trust.next else self.trust.log

    def accept(self, signed: SignedSnapshot, since: int, fetch: Fetch, prefix: Tree | None) -> None:
        """Verifies a snapshot's signature and consistency.

        Rejects versions below `since`, which is -1 for historical queries. `prefix` is a tree that
        the snapshot is already proven to extend.
        """
        version = signed.snapshot.version
        with self.lock:
            known = self._verified.get(version)
            head = known[1] if known and known[0] == signed else check_snapshot(signed, self.trust)
            if self.key == self.trust.next and head.key != self.key:
                raise outdated(head.key.name, self.key)
            try:
                if version < since:
                    raise rolled_back(f"version {version} as its latest", since)
                for other in [known[1].tree] if known else self._required:
                    if other != prefix:
                        self._check_consistency(other, signed, head.key, fetch)
            except VerificationError as error:
                # The file has no cut for the standby key, so this may be a declared loss.
                is_takeover = head.key == self.trust.next and head.key != self.key
                if is_takeover and error.code in ("head-rollback", "consistency-mismatch"):
                    raise outdated(head.key.name, self.trust.log) from error
                raise
            if len(self._verified) >= VERIFIED_MAX:
                self._verified.clear()
            # At the same version, the newer note may have more cosignatures.
            if version >= self.version:
                self._advance(signed, head)
            self._verified[version] = signed, head

    def _advance(self, signed: SignedSnapshot, head: Head) -> None:
        """Replaces the head. Reports a lost one once, after setting it aside."""
        if self._file and self.newest and self._loss:
            name = f"{self._file.name}.lost-{self.key.id.hex()}"
            _save(self._file.with_name(name), self.key, self.newest)
        if self._file and signed != self.newest:
            _save(self._file, head.key, signed)
        self.newest, self.key, self._required = signed, head.key, [head.tree]
        loss, self._loss = self._loss, None
        if loss:
            raise loss

    def _check_consistency(
        self, other: Tree, signed: SignedSnapshot, key: Key, fetch: Fetch
    ) -> None:
        """One of the two trees extends the other."""
        start, end = sorted((other, signed.snapshot.tree))
        hashes: list[bytes] = []
        try:
            hashes = fetch(start, end)
            check_consistency(hashes, start, end)
        except VerificationError as rejection:
            is_revoked = self.key in self.trust.revoked and other != self.trust.past[0].tree
            if is_revoked and rejection.code == "consistency-mismatch":
                message = (
                    "the log does not extend the head, which a thief may have signed "
                    f"with the revoked key of {self.key.name}"
                )
                hint = (
                    "Do not trust the events that you read with that public key. "
                    "Keep a copy of the head, then delete it."
                )
                raise IncompleteError("key-revoked", message, hint) from rejection
            # Only two checkpoints of one key are evidence against its holder.
            known, head = self._verified.get(other.size - 1, (self.newest, Head(self.key, other)))
            if known and (head.key, known.snapshot.tree) == (key, other):
                older, newer = sorted((known, signed), key=lambda one: one.snapshot.version)
                rejection.evidence = evidence_of(key, older, newer, hashes)
            raise

    def _load(self) -> SignedSnapshot | None:
        if self._file is None or not self._file.exists():
            return None
        try:
            saved = json.loads(self._file.read_text())
            return SignedSnapshot.from_json(saved["head"])
        except (OSError, ValueError, KeyError, TypeError, VerificationError) as cause:
            message = f"the head in {self._file} cannot be read: {cause}"
            raise QedError("store-failed", message) from cause


def _save(file: Path, key: Key, signed: SignedSnapshot) -> None:
    """Replaces the file atomically. It has the form of a saved snapshot."""
    try:
        draft, name = mkstemp(prefix=f"{file.name}.", dir=file.parent)
        try:
            with os.fdopen(draft, "w") as out:
                out.write(format_proof("snapshot", key, {}, signed))
                out.flush()
                os.fsync(out.fileno())
            os.replace(name, file)
        except OSError:
            os.unlink(name)
            raise
    except OSError as cause:
        raise QedError("store-failed", f"cannot save the head: {cause}") from cause


def rolled_back(received: str, since: int) -> VerificationError:
    message = f"the log returned {received}, but version {since} was verified before"
    return VerificationError("head-rollback", message)


def evidence_of(
    log: Key, older: SignedSnapshot, newer: SignedSnapshot, hashes: list[bytes]
) -> dict[str, Any]:
    """Builds evidence from two conflicting snapshots (docs/reference/spec.md, section 9)."""
    start, end = older.snapshot, newer.snapshot
    notes = [older.checkpoint, newer.checkpoint]
    evidence = {"format": "qed-evidence/v2", "vkey": log.vkey, "notes": notes}
    if start.version == end.version:
        return {**evidence, "kind": "split-view"}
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
