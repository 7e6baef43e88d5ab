"""The checks of docs/reference/spec.md, section 8, in the order of that page.

They trust the keys and the query, and nothing that comes with a proof. Whatever the input, they
return or raise `VerificationError`.
"""

from collections.abc import Iterable, Sequence

from .errors import require
from .proofs import Entry, MembershipProof, SignedSnapshot, Snapshot, malformed
from .times import SKEW_MS
from .trees import (
    Leaf,
    Tree,
    are_included,
    consistency_roots,
    is_absent,
    is_included,
    is_present,
)
from .trust import Head, Trust, Use, open_head


def check_snapshot(signed: SignedSnapshot, trust: Trust, use: Use = "live") -> Head:
    """The log has signed the snapshot, and its parts belong together."""
    state, head = signed.snapshot, open_head(trust, signed.checkpoint, use)
    require(head.tree == state.tree, "snapshot-mismatch", "the checkpoint signs another snapshot")
    valid = is_included(state.hash, state.version, head.tree.size, signed.audit, head.tree.root)
    require(valid, "snapshot-mismatch", "the last entry is not under the signed root")
    return head


def check_membership(proof: MembershipProof, queried: bytes, state: Snapshot) -> None:
    is_queried = proof.event_digest == queried
    require(is_queried, "query-mismatch", "the proof is about another event")
    if not proof.exists:
        if (proof.version, proof.entry, proof.history) != (None, None, None):
            raise malformed("a proof of absence has no version, entry or history")
        absent = is_absent(queried, proof.path, proof.other, state.hyper_digest)
        require(absent, "hyper-mismatch", "the log does not prove that the event is absent")
        return
    if proof.version is None or proof.entry is None or proof.history is None or proof.other:
        raise malformed("a proof of presence has a version, an entry and a history")
    present = is_present(Leaf(queried, proof.version), proof.path, state.hyper_digest)
    require(present, "hyper-mismatch", f"the log does not prove version {proof.version}")
    entry, size = proof.entry.hash, state.version + 1
    valid = is_included(entry, proof.version, size, proof.history, state.history_digest)
    require(valid, "history-mismatch", "the entry is not under the signed root")


def check_consistency(hashes: Sequence[bytes], start: Tree, end: Tree) -> None:
    valid = consistency_roots(*start, end.size, hashes) == (start.root, end.root)
    message = f"version {end.size - 1} is not consistent with version {start.size - 1}"
    require(valid, "consistency-mismatch", message)


def check_included(entries: Iterable[Entry], history: Sequence[bytes], state: Snapshot) -> None:
    hashes: dict[int, bytes] = {}
    for entry in entries:
        leaf = entry.hash
        is_same = hashes.setdefault(entry.version, leaf) == leaf
        require(is_same, "history-mismatch", "the response has two entries for one version")
    valid = are_included(hashes, state.version + 1, history, state.history_digest)
    require(valid, "history-mismatch", "the entries are not under the signed root")


def check_age(state: Snapshot, dated: int | None, max_age: float | None, now: int) -> None:
    """`dated` is the quorum time of this snapshot or an earlier one. `max_age` is in seconds."""
    if max_age is not None:
        message = f"version {state.version} is not proven to be at most {max_age:g} s old"
        is_fresh = dated is not None and -SKEW_MS <= now - dated <= max_age * 1000
        require(is_fresh, "head-stale", message)
