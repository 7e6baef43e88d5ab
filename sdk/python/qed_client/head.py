"""The newest state of the log that was verified.

Every other state that the log shows has to belong to the same history, and the newest one cannot be
older than this.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from tempfile import mkstemp
from threading import RLock
from typing import Any

from .errors import QedError, Refused, require
from .notes import Key
from .proofs import INCREMENTAL, SignedSnapshot, read_digest, read_list, read_object
from .rotations import Rotation, key_after, open_rotations
from .trees import entry_hash, grown_roots, start_of_half
from .verify import check_incremental, check_snapshot, is_closed

SETTLED_MAX = 1_024
Ask = Callable[[int, int], object]
"""Asks the log for the incremental proof between two versions."""


class Head:
    def __init__(
        self,
        log: Key,
        file: str | os.PathLike[str] | None = None,
        known: SignedSnapshot | None = None,
        rotations: Sequence[Rotation] = (),
    ) -> None:
        self._file = None if file is None else Path(file)
        self.lock = RLock()
        """Is held by whoever changes the head."""
        self.log = log
        """The key that the log has now."""
        self.rotations = rotations
        """They lead from the key that the caller trusts to the present one."""
        saved = self._load()
        # Verified states, which need no further proof.
        self._settled: dict[int, SignedSnapshot] = {}
        self.newest: SignedSnapshot | None = None
        for one in (known, saved):
            if one is not None:
                check_snapshot(one, self.log)
                self._remember(one)

    @property
    def version(self) -> int:
        """That of the newest state, or -1."""
        return -1 if self.newest is None else self.newest.snapshot.version

    def settle(self, signed: SignedSnapshot, since: int, ask: Ask) -> None:
        """Verifies a state and its place in the history.

        Refuses one that ends before the version `since`, which is -1 for questions about the past.
        """
        version = signed.snapshot.version
        with self.lock:
            known = self._settled.get(version)
            if known != signed:
                check_snapshot(signed, self.log)
            if version < since:
                raise rolled_back(f"version {version} as its newest", since)
            before = self.newest
            if before is not None:
                self._check_one_history(known or before, signed, ask)
            self._remember(signed)
            if self._file is not None and self.newest is not before:
                self._save(self._file)

    def become(self, other: Head) -> None:
        """Goes on with the key of another head, which has verified the same history."""
        with self.lock:
            self.log, self.rotations, self.newest = other.log, other.rotations, other.newest
            self._settled = dict(other._settled)
            if self._file is not None:
                self._save(self._file)

    def trust(self, signed: SignedSnapshot | None) -> None:
        """Begins with a state that was verified elsewhere."""
        if signed is not None:
            self._remember(signed)

    def _remember(self, signed: SignedSnapshot) -> None:
        if len(self._settled) >= SETTLED_MAX:
            self._settled.clear()
        self._settled[signed.snapshot.version] = signed
        if signed.snapshot.version > self.version:
            self.newest = signed

    def _check_one_history(self, known: SignedSnapshot, shown: SignedSnapshot, ask: Ask) -> None:
        """One of the two states grew out of the other."""
        older, newer = sorted((known, shown), key=lambda signed: signed.snapshot.version)
        start, end = older.snapshot, newer.snapshot
        answer: object = None
        try:
            if start.version != end.version:
                message = f"the log went on behind version {start.version}, which closes it"
                require(not is_closed(start), "consistency-mismatch", message)
                answer = ask(start.version, end.version)
                check_incremental(answer, start, end)
            elif start.history_digest != end.history_digest:
                message = f"the log signed two histories for version {start.version}"
                raise Refused("consistency-mismatch", message)
        except Refused as refusal:
            refusal.evidence = evidence_of(self.log, self.rotations, older, newer, answer)
            raise

    def _load(self) -> SignedSnapshot | None:
        if self._file is None or not self._file.exists():
            return None
        try:
            saved = json.loads(self._file.read_text())
            rotations = open_rotations(saved.get("rotations", []))
            self.rotations, self.log = rotations, key_after(self.log, rotations) or self.log
            return SignedSnapshot.from_json(saved["signedSnapshot"])
        except (OSError, ValueError, KeyError, TypeError, Refused) as cause:
            message = f"the head in {self._file} cannot be read: {cause}"
            raise QedError("store-failed", message) from cause

    def _save(self, file: Path) -> None:
        """Replaces the file as a whole, so that it is never half written.

        It has the form of a saved proof, so `qed client verify` can check it.
        """
        assert self.newest is not None
        document = saved_proof("snapshot", self.log.vkey, signedSnapshot=self.newest.to_json())
        document |= _way(self.rotations)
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
            raise QedError("store-failed", f"the head cannot be saved: {cause}") from cause


def rolled_back(shown: str, since: int) -> Refused:
    message = f"the log shows {shown}, but version {since} was verified before"
    return Refused("head-rollback", message)


def saved_proof(kind: str, vkey: str, **fields: object) -> dict[str, Any]:
    """A document that `qed client verify` checks without the log (docs/spec.md, section 9)."""
    return {"format": "qed-proof/v1", "kind": kind, "vkey": vkey, **fields}


def _way(rotations: Sequence[Rotation]) -> dict[str, Any]:
    return {"rotations": [one.to_json() for one in rotations]} if rotations else {}


def evidence_of(
    log: Key,
    rotations: Sequence[Rotation],
    older: SignedSnapshot,
    newer: SignedSnapshot,
    answer: object,
) -> dict[str, Any]:
    """What the log has signed, as a document that convicts it (docs/spec.md, section 9)."""
    start, end = older.snapshot, newer.snapshot
    head = {"format": "qed-evidence/v1", "vkey": log.vkey, **_way(rotations)}
    if start.version != end.version and is_closed(start):
        closing = {"signedSnapshot": older.to_json(), "note": newer.checkpoint}
        return {**head, "kind": "after-closing", **closing}
    evidence = {**head, "notes": [older.checkpoint, newer.checkpoint]}
    if start.version == end.version:
        return {**evidence, "kind": "split-view"}
    try:
        hashes = read_list(read_object(answer, *INCREMENTAL)["hashes"], 64, read_digest)
    except Refused:
        hashes = []
    sizes = start.version + 1, end.version + 1
    # The root with which the newer tree began, if it can be shown that it was another one.
    root = None
    roots = grown_roots(sizes[0], start.history_digest, sizes[1], hashes)
    last = entry_hash(end.event_digest, end.hyper_digest, end.time)
    half = start_of_half(*sizes, last, newer.audit)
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
