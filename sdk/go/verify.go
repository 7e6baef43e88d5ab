package qed

import (
	"bytes"
	"cmp"
	"slices"
)

// The checks of docs/reference/spec.md, section 8, in the order of that page. They trust the keys and the
// query, and nothing that comes with a proof.

// checkSnapshot verifies that the log has signed the snapshot, and that its parts belong together.
func checkSnapshot(signed SignedSnapshot, trust *trust, use headUse) error {
	state := signed.Snapshot
	tree, err := trust.openHead(signed.Checkpoint, use)
	if err != nil {
		return err
	}
	if tree.Version != state.Version || tree.HistoryDigest != state.HistoryDigest {
		return fail("snapshot-mismatch", "the checkpoint signs another snapshot than that of version %d", state.Version)
	}
	last := versionedHash{state.Version, state.hash()}
	if !isIncluded(last, state.Version+1, signed.Audit, state.HistoryDigest) {
		return fail("snapshot-mismatch", "the last entry of version %d is not under the signed root", state.Version)
	}
	return nil
}

// checkPolicy verifies the cosignatures and returns the snapshot's time in milliseconds: that of
// the quorum, or the log's own if the policy requires none.
func checkPolicy(signed SignedSnapshot, policy policy) (int64, error) {
	_, signatures, err := openNote(signed.Checkpoint, policy.witnesses)
	if err != nil || policy.quorum == nil {
		return signed.Snapshot.Time, err
	}
	seconds := policy.quorum.time(signatures)
	if seconds < 0 {
		return 0, fail("cosignatures-missing", "too few witnesses of the policy have cosigned")
	}
	return seconds * 1000, nil
}

func checkMembership(proof membershipProof, queried Digest, state Snapshot) error {
	if proof.eventDigest != queried {
		return fail("query-mismatch", "the proof is about the event %s, not %s", proof.eventDigest, queried)
	}
	if !proof.exists {
		if proof.version != nil || proof.entry != nil || proof.history != nil {
			return fail("proof-malformed", "a proof of absence has no version, entry or history")
		}
		if !isAbsent(queried, proof.path, proof.other, state.HyperDigest) {
			return fail("hyper-mismatch", "the log does not prove that the event is absent")
		}
		return nil
	}
	if proof.version == nil || proof.entry == nil || proof.history == nil || proof.other != nil {
		return fail("proof-malformed", "a proof of presence has a version, an entry and a history")
	}
	if !isPresent(leaf{queried, *proof.version}, proof.path, state.HyperDigest) {
		return fail("hyper-mismatch", "the log does not prove that the event is at version %d", *proof.version)
	}
	entry := versionedHash{*proof.version, proof.entry.hash()}
	if !isIncluded(entry, state.Version+1, proof.history, state.HistoryDigest) {
		return fail("history-mismatch", "the entry of version %d is not under the signed root", *proof.version)
	}
	return nil
}

func checkIncremental(hashes []Digest, start, end Snapshot) error {
	if !isConsistent(start.Version+1, start.HistoryDigest, end.Version+1, end.HistoryDigest, hashes) {
		return fail("consistency-mismatch", "version %d is not consistent with version %d", end.Version, start.Version)
	}
	return nil
}

// verifyIncremental parses and verifies the proof between two verified snapshots.
func verifyIncremental(value any, start, end Snapshot) ([]Digest, error) {
	r := reader{}
	proof := r.fields(value, "start", "end", "hashes")
	first, last, hashes := r.number(proof["start"]), r.number(proof["end"]), listOf(&r, proof["hashes"], 64, r.digest)
	if r.err == nil && (first != start.Version || last != end.Version) {
		return hashes, fail("query-mismatch", "the proof is about other versions than %d and %d", start.Version, end.Version)
	}
	return hashes, cmp.Or(r.err, checkIncremental(hashes, start, end))
}

// lookUp verifies a pruned tree and returns the versions of the queried keys that it contains.
func lookUp(tree []treeItem, queried []Digest, root Digest) (map[Digest]int64, bool) {
	keys := slices.Clone(queried)
	slices.SortFunc(keys, compareDigests)
	isQueried := func(bits Digest, depth int) bool {
		at, _ := slices.BinarySearchFunc(keys, bits, compareDigests)
		return at < len(keys) && firstBits(keys[at], depth) == bits
	}
	leaves, ok := readPruned(tree, isQueried, root)
	versions := map[Digest]int64{}
	for _, one := range leaves {
		if isQueried(one.key, keyBits) {
			versions[one.key] = one.version
		}
	}
	return versions, ok
}

func compareDigests(a, b Digest) int { return bytes.Compare(a[:], b[:]) }

// checkEntries verifies inclusion, then opens each entry. Versions may repeat, in any order.
func checkEntries(entries []*logEntry, history []Digest, state Snapshot) error {
	hashes := make([]versionedHash, len(entries))
	for i, entry := range entries {
		hashes[i] = versionedHash{entry.version, entry.hash()}
	}
	slices.SortFunc(hashes, func(a, b versionedHash) int { return cmp.Compare(a.version, b.version) })
	// Different entries for one version survive Compact, and areIncluded rejects them.
	if !areIncluded(slices.Compact(hashes), state.Version+1, history, state.HistoryDigest) {
		return fail("history-mismatch", "the entries are not under the signed root")
	}
	for _, entry := range entries {
		if err := entry.open(); err != nil {
			return err
		}
	}
	return nil
}

// checkList verifies a page of the log: all entries from a version on, in order.
func checkList(proof entriesProof, from int64, limit int, state Snapshot) error {
	count := len(proof.entries)
	if count > limit || count == 0 && from <= state.Version {
		return fail("query-mismatch", "the page has %d entries", count)
	}
	for i, entry := range proof.entries {
		if entry.version != from+int64(i) {
			return fail("query-mismatch", "unexpected entry of version %d", entry.version)
		}
	}
	return checkEntries(proof.entries, proof.history, state)
}
