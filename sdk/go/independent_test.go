package qed

import (
	"encoding/json"
	"os"
	"regexp"
	"testing"
)

// Vectors of an independent implementation. Their entries have another layout, so only hyper tree
// paths and consistency proofs apply. QED_VECTORS names the file, and defaults to the repository's.
func TestIndependentVectors(t *testing.T) {
	path := os.Getenv("QED_VECTORS")
	if path == "" {
		path = vectorDir + "trees.json"
	}
	data, err := os.ReadFile(path)
	must(t, err)
	var vectors struct {
		Membership  []vectorCase
		Consistency []struct {
			Start, End             int64
			StartDigest, EndDigest Digest
			Hashes                 []Digest
		}
	}
	must(t, json.Unmarshal(data, &vectors))
	isHyperCase := regexp.MustCompile(`^holds|^hyper|^version|absent|leaf|exist`)
	var cases []vectorCase
	for _, c := range vectors.Membership {
		if isHyperCase.MatchString(c.Why) {
			cases = append(cases, c)
		}
	}
	check(t, cases, membershipFields, func(r *reader, object map[string]any, c vectorCase) error {
		object["entry"] = nil
		proof, root := r.membership(object), c.Snapshot.HyperDigest
		if proof.exists && isPresent(leaf{c.EventDigest, *proof.version}, proof.path, root) ||
			!proof.exists && isAbsent(c.EventDigest, proof.path, proof.other, root) {
			return nil
		}
		return fail("hyper-mismatch", "the path does not match the root")
	})
	if len(vectors.Consistency) == 0 {
		t.Error("there are no consistency cases")
	}
	for i, c := range vectors.Consistency {
		if !isConsistent(c.Start+1, c.StartDigest, c.End+1, c.EndDigest, c.Hashes) ||
			isConsistent(c.Start+1, hash(), c.End+1, c.EndDigest, c.Hashes) {
			t.Errorf("consistency %d", i)
		}
	}
}
