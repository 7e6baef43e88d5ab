"""The Merkle trees of a log (docs/reference/spec.md, sections 3 to 5). All functions are pure."""

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Literal, NamedTuple

EMPTY = bytes(32)
LEAF_TAG = b"qed hyper tree leaf v1\0\0"
KEY_BITS = 256


def digest_of(*parts: bytes) -> bytes:
    return sha256(b"".join(parts)).digest()


def u64(number: int) -> bytes:
    return number.to_bytes(8, "big")


# --- the hyper tree: a map from event digests to the first version that logged them


class Leaf(NamedTuple):
    key: bytes
    version: int

    @property
    def hash(self) -> bytes:
        return digest_of(LEAF_TAG, u64(self.version), self.key)


def is_present(leaf: Leaf, path: Sequence[bytes], root: bytes) -> bool:
    return _matches_root(leaf.key, leaf.hash, path, root)


def is_absent(key: bytes, path: Sequence[bytes], other: Leaf | None, root: bytes) -> bool:
    """Whether the key's path ends at an empty slot or at another key's leaf."""
    if other is None:
        return _matches_root(key, EMPTY, path, root)
    return (
        other.key != key
        and first_bits(other.key, len(path)) == first_bits(key, len(path))
        and _matches_root(key, other.hash, path, root)
    )


def first_bits(key: bytes, count: int) -> int:
    return int.from_bytes(key, "big") >> max(KEY_BITS - count, 0)


def _matches_root(key: bytes, value: bytes, path: Sequence[bytes], root: bytes) -> bool:
    # A sibling starting with the leaf tag would let a leaf pass as an interior node.
    if len(path) > KEY_BITS or any(sibling.startswith(LEAF_TAG) for sibling in path):
        return False
    prefix = first_bits(key, len(path))
    for i, sibling in enumerate(path):
        value = digest_of(sibling, value) if prefix >> i & 1 else digest_of(value, sibling)
    return value == root


TreeItem = Literal["node", "empty"] | Leaf | bytes
"""A node is followed by its two parts. Bytes are the value of a part that was cut off."""


def read_pruned(
    items: Sequence[TreeItem], keys: Sequence[bytes], root: bytes
) -> dict[bytes, int] | None:
    """The versions of the requested keys that are in the tree. None if the proof is invalid."""
    rest = iter(items)
    leaves: dict[bytes, int] = {}
    value = _read(rest, sorted(first_bits(key, KEY_BITS) for key in keys), leaves, 0, 0)
    if value is None or value[0] != root or next(rest, None) is not None:
        return None
    return {key: leaves[key] for key in keys if key in leaves}


def _read(
    items: Iterator[TreeItem], keys: list[int], leaves: dict[bytes, int], bits: int, depth: int
) -> tuple[bytes, int] | None:
    """The value of the slot, and how many keys it holds: 0, 1, or 2 for more."""
    item = next(items, None)
    at = bisect_left(keys, bits << KEY_BITS - depth)
    is_requested = at < len(keys) and keys[at] >> KEY_BITS - depth == bits
    if item == "empty":
        return EMPTY, 0
    if isinstance(item, bytes):
        return None if is_requested or item == EMPTY or item.startswith(LEAF_TAG) else (item, 2)
    if item is None or not is_requested:
        return None
    if isinstance(item, Leaf):
        leaves[item.key] = item.version
        return (item.hash, 1) if first_bits(item.key, depth) == bits else None
    if depth == KEY_BITS:
        return None
    left = _read(items, keys, leaves, bits << 1, depth + 1)
    right = left and _read(items, keys, leaves, bits << 1 | 1, depth + 1)
    # A slot with fewer than two keys is never a node.
    if not left or not right or left[1] + right[1] < 2:
        return None
    return digest_of(left[0], right[0]), 2


# --- the history tree: that of RFC 9162 over the entries


def _node(left: bytes, right: bytes) -> bytes:
    return digest_of(b"\1", left, right)


def _power_below(size: int) -> int:
    return 1 << (size - 1).bit_length() - 1


def is_included(entry: bytes, version: int, size: int, proof: Sequence[bytes], root: bytes) -> bool:
    """The proof lists the siblings from the entry to the root."""
    if not 0 <= version < size:
        return False
    on_the_right = []
    first = 0
    while size > 1:
        half = _power_below(size)
        right = version - first >= half
        on_the_right.append(right)
        first, size = (first + half, size - half) if right else (first, half)
    if len(proof) != len(on_the_right):
        return False
    for sibling, right in zip(proof, reversed(on_the_right)):
        entry = _node(sibling, entry) if right else _node(entry, sibling)
    return entry == root


def are_included(
    entries: Mapping[int, bytes], size: int, proof: Sequence[bytes], root: bytes
) -> bool:
    """`entries` is keyed by version. The proof lists the other subtrees, left to right."""
    versions = sorted(entries)
    if size < 1 or versions and not 0 <= versions[0] <= versions[-1] < size:
        return False
    left_out = iter(proof)
    remaining = iter(versions)
    following = next(remaining, size)

    def value(first: int, count: int) -> bytes:
        nonlocal following
        if following >= first + count:
            return next(left_out)
        if count == 1:
            following = next(remaining, size)
            return entries[first]
        half = _power_below(count)
        left = value(first, half)
        return _node(left, value(first + half, count - half))

    try:
        return value(0, size) == root and next(left_out, None) is None
    except StopIteration:
        return False


def root_before(first: int, proof: Sequence[bytes]) -> bytes:
    """The root at size `first`, from a verified proof of a range that starts at that version."""
    peaks = list(proof[: first.bit_count()])
    root = peaks.pop() if peaks else digest_of()
    for peak in reversed(peaks):
        root = _node(peak, root)
    return root


class Tree(NamedTuple):
    size: int
    root: bytes


def consistency_roots(
    old_size: int, old_root: bytes, new_size: int, proof: Sequence[bytes]
) -> tuple[bytes, bytes] | None:
    """The roots that the proof leads to, for the older and the newer tree.

    If the older size is a power of two, the proof begins with its root, which has to be known.
    """
    if not 1 <= old_size <= new_size:
        return None
    is_old = []
    old, new, whole = old_size, new_size, True
    while old != new:
        half = _power_below(new)
        left = old > half
        is_old.append(left)
        old, new, whole = (old - half, new - half, False) if left else (old, half, whole)
    start, rest = (old_root, proof) if whole else (proof[0] if proof else EMPTY, proof[1:])
    if len(proof) != len(is_old) + (not whole):
        return None
    older = newer = start
    for sibling, left in zip(rest, reversed(is_old)):
        if left:
            older, newer = _node(sibling, older), _node(sibling, newer)
        else:
            newer = _node(newer, sibling)
    return older, newer


def start_of_half(
    old_size: int, new_size: int, last: bytes, audit: Sequence[bytes]
) -> tuple[bytes, bytes] | None:
    """If the older tree is the left half of the newer one: its root, and the proof of that."""
    if new_size < 2 or _power_below(new_size) != old_size:
        return None
    for left in audit[:-1]:
        last = _node(left, last)
    return audit[-1], last
