package qed

import "math/bits"

// The history tree is the Merkle tree of RFC 9162 over the entries of the log (docs/reference/spec.md,
// section 5).

func historyNode(left, right Digest) Digest { return hash([]byte{1}, left[:], right[:]) }

func (e Entry) hash() Digest {
	return hash([]byte{0}, e.EventDigest[:], e.HyperDigest[:], u64(e.Time), e.IndexDigest[:], e.HeaderDigest[:], []byte{byte(e.Kind)})
}

// prefixOf returns the history digest of the version before a range, from the range's verified
// inclusion proof. It returns nil if the range starts the log.
func prefixOf(first int64, proof []Digest) *versionedHash {
	if first == 0 {
		return nil
	}
	peaks := proof[:bits.OnesCount64(uint64(first))]
	root := peaks[len(peaks)-1]
	for i := len(peaks) - 2; i >= 0; i-- {
		root = historyNode(peaks[i], root)
	}
	return &versionedHash{first - 1, root}
}

// powerBelow returns the largest power of two that is smaller than n, for n > 1.
func powerBelow(n int64) int64 { return 1 << (bits.Len64(uint64(n-1)) - 1) }

// versionedHash is the leaf hash or history digest of a version.
type versionedHash struct {
	version int64
	hash    Digest
}

// areIncluded verifies a multi-entry inclusion proof. Versions must ascend. The proof lists the
// hashes of the maximal subtrees without these entries, left to right.
func areIncluded(entries []versionedHash, size int64, proof []Digest, root Digest) bool {
	for i, entry := range entries {
		if entry.version < 0 || entry.version >= size || i > 0 && entry.version <= entries[i-1].version {
			return false
		}
	}
	if size < 1 {
		return false
	}
	value, ok := foldProof(entries, size, proof, func(_, _, _ int64, _, _ Digest) {})
	return ok && value == root
}

// narrowProof turns a proof that areIncluded has verified into the proof of one of its entries.
func narrowProof(entries []versionedHash, size int64, proof []Digest, version int64) []Digest {
	narrow := []Digest{}
	foldProof(entries, size, proof, func(first, middle, end int64, left, right Digest) {
		if first <= version && version < middle {
			narrow = append(narrow, right)
		} else if middle <= version && version < end {
			// The left sibling precedes the hashes that the right subtree has added.
			narrow = append([]Digest{left}, narrow...)
		}
	})
	return narrow
}

// foldProof returns the root that a multi-entry proof leads to, and whether the proof has the right
// length. It calls visit for each node above an entry, children first, with the children's hashes.
func foldProof(entries []versionedHash, size int64, proof []Digest, visit func(first, middle, end int64, left, right Digest)) (Digest, bool) {
	ok := true
	var valueOf func(first, n int64) Digest
	valueOf = func(first, n int64) (value Digest) {
		if len(entries) == 0 || entries[0].version >= first+n {
			if len(proof) == 0 {
				ok = false
				return value
			}
			value, proof = proof[0], proof[1:]
			return value
		}
		if n == 1 {
			value, entries = entries[0].hash, entries[1:]
			return value
		}
		half := powerBelow(n)
		left := valueOf(first, half)
		right := valueOf(first+half, n-half)
		visit(first, first+half, first+n, left, right)
		return historyNode(left, right)
	}
	root := valueOf(0, size)
	return root, ok && len(proof) == 0
}

// isIncluded is for one entry, whose proof lists the siblings from the leaf to the root.
func isIncluded(entry versionedHash, size int64, proof []Digest, root Digest) bool {
	if entry.version < 0 || entry.version >= size {
		return false
	}
	var isRight []bool
	for first, n := int64(0), size; n > 1; {
		half := powerBelow(n)
		right := entry.version-first >= half
		isRight = append(isRight, right)
		if right {
			first, n = first+half, n-half
		} else {
			n = half
		}
	}
	if len(proof) != len(isRight) {
		return false
	}
	value := entry.hash
	for i, sibling := range proof {
		if isRight[len(isRight)-1-i] {
			value = historyNode(sibling, value)
		} else {
			value = historyNode(value, sibling)
		}
	}
	return value == root
}

// consistencyRoots returns the roots that the proof leads to for the older and the newer tree. If the
// older size is a power of two, the proof begins with the older root, which has to be known.
func consistencyRoots(oldSize int64, oldRoot Digest, newSize int64, proof []Digest) (older, newer Digest, ok bool) {
	if oldSize < 1 || oldSize > newSize {
		return older, newer, false
	}
	var isOld []bool
	whole := true
	for m, n := oldSize, newSize; m != n; {
		half := powerBelow(n)
		left := m > half
		isOld = append(isOld, left)
		if left {
			m, n, whole = m-half, n-half, false
		} else {
			n = half
		}
	}
	older = oldRoot
	if !whole {
		if len(proof) == 0 {
			return older, newer, false
		}
		older, proof = proof[0], proof[1:]
	}
	if len(proof) != len(isOld) {
		return older, newer, false
	}
	newer = older
	for i, sibling := range proof {
		if isOld[len(isOld)-1-i] {
			older = historyNode(sibling, older)
			newer = historyNode(sibling, newer)
		} else {
			newer = historyNode(newer, sibling)
		}
	}
	return older, newer, true
}

// isConsistent reports whether the newer tree begins with all entries of the older one.
func isConsistent(oldSize int64, oldRoot Digest, newSize int64, newRoot Digest, proof []Digest) bool {
	older, newer, ok := consistencyRoots(oldSize, oldRoot, newSize, proof)
	return ok && older == oldRoot && newer == newRoot
}
