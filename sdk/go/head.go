package qed

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
)

// head tracks the latest verified snapshot. Every other snapshot must be consistent with it, and
// the log's latest must not be older.
type head struct {
	log *verifierKey
	// file is the optional path where the head is persisted.
	file   string
	newest atomic.Pointer[SignedSnapshot]
	// sem guards head updates and the fields below.
	sem chan struct{}
	// verified caches snapshots that need no further proof.
	verified map[int64]SignedSnapshot
	// saved is the snapshot in the file. It differs from newest after a failed save.
	saved *SignedSnapshot
}

const (
	verifiedMax = 1_024
	linksMax    = 40
)

// fetchIncremental fetches the incremental proof between two versions.
type fetchIncremental func(start, end int64) (any, error)

// The file has the form of a saved proof, so `qed client verify` can check it.
type savedHead struct {
	Format         string          `json:"format"`
	Kind           string          `json:"kind"`
	Vkey           string          `json:"vkey"`
	SignedSnapshot *SignedSnapshot `json:"signedSnapshot"`
}

func openHead(log *verifierKey, config Config) (*head, error) {
	h := &head{log: log, sem: make(chan struct{}, 1), verified: map[int64]SignedSnapshot{}}
	known := config.Head
	if config.HeadFile != "" {
		if known != nil {
			return nil, fail("bad-request", "set either Head or HeadFile")
		}
		file, err := resolvePath(config.HeadFile)
		if err != nil {
			return nil, &Error{Code: "store-failed", Message: "cannot locate the head file: " + err.Error(), Cause: err}
		}
		h.file = file
		saved, err := readHead(h.file)
		if err != nil {
			return nil, err
		}
		known = saved.SignedSnapshot
	}
	if known == nil {
		return h, nil
	}
	if err := checkSnapshot(*known, h.log); err != nil {
		return nil, withHint(err, "The saved head is corrupt or belongs to another log.")
	}
	h.remember(*known)
	h.saved = h.newest.Load()
	return h, nil
}

// resolvePath returns an absolute path that is not a symbolic link, even if its target is missing.
// The application may change its working directory, and a save would replace a link.
func resolvePath(file string) (string, error) {
	for range linksMax {
		target, err := os.Readlink(file)
		if err != nil {
			break
		}
		if folder, _ := filepath.Split(file); !filepath.IsAbs(target) {
			target = folder + target
		}
		file = target
	}
	// Abs removes ".." lexically, which is wrong after a linked directory.
	folder, name := filepath.Split(file)
	if resolved, err := filepath.EvalSymlinks(folder); err == nil {
		folder = resolved
	}
	return filepath.Abs(filepath.Join(folder, name))
}

func readHead(file string) (saved savedHead, err error) {
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return saved, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err == nil && saved.SignedSnapshot == nil {
		err = errors.New("it holds no signed snapshot")
	}
	if err != nil {
		failure := fail("store-failed", "the head in %s cannot be read: %v", file, err)
		failure.Cause = err
		return saved, failure
	}
	return saved, nil
}

func (h *head) lock(ctx context.Context) error {
	select {
	case h.sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return &Error{Code: "unreachable", Message: "request timed out", Cause: ctx.Err()}
	}
}

func (h *head) unlock() { <-h.sem }

// version returns the head version, or -1.
func (h *head) version() int64 {
	if newest := h.newest.Load(); newest != nil {
		return newest.Snapshot.Version
	}
	return -1
}

func (h *head) remember(signed SignedSnapshot) {
	if len(h.verified) >= verifiedMax {
		clear(h.verified)
	}
	h.verified[signed.Snapshot.Version] = signed
	if h.version() < signed.Snapshot.Version {
		h.newest.Store(&signed)
	}
}

// accept verifies a snapshot's signature and consistency. It rejects versions below `since`, which
// is -1 for historical queries. An optional proven prefix of the snapshot can replace the fetch.
func (h *head) accept(ctx context.Context, signed SignedSnapshot, since int64, prefix *versionedHash, fetch fetchIncremental) error {
	if err := h.lock(ctx); err != nil {
		return err
	}
	defer h.unlock()
	state := signed.Snapshot
	known, isKnown := h.verified[state.Version]
	if !isKnown || known.Checkpoint != signed.Checkpoint || known.Snapshot != state || !slices.Equal(known.Audit, signed.Audit) {
		if err := checkSnapshot(signed, h.log); err != nil {
			return err
		}
	}
	if state.Version < since {
		return rolledBack("version %d as its latest", since, state.Version)
	}
	newest := h.newest.Load()
	if newest != nil {
		if !isKnown {
			known = *newest
		}
		if err := h.checkConsistency(known, signed, prefix, fetch); err != nil {
			return err
		}
	}
	h.remember(signed)
	if h.file == "" || h.newest.Load() == h.saved {
		return nil
	}
	return h.save()
}

func rolledBack(received string, since int64, arguments ...any) error {
	arguments = append(arguments, since)
	return fail("head-rollback", "the log returned "+received+", but version %d was verified before", arguments...)
}

// checkConsistency verifies that one of the two states extends the other.
func (h *head) checkConsistency(known, received SignedSnapshot, prefix *versionedHash, fetch fetchIncremental) error {
	older, newer := known, received
	if received.Snapshot.Version < known.Snapshot.Version {
		older, newer = received, known
	}
	start, end := older.Snapshot, newer.Snapshot
	if start.Version == end.Version {
		if start.HistoryDigest == end.HistoryDigest {
			return nil
		}
		err := fail("consistency-mismatch", "the log signed two histories for version %d", start.Version)
		return h.withEvidence(err, older, newer, nil)
	}
	if prefix != nil && *prefix == (versionedHash{known.Snapshot.Version, known.Snapshot.HistoryDigest}) {
		return nil
	}
	response, err := fetch(start.Version, end.Version)
	if err != nil {
		return err
	}
	r := reader{}
	proof := r.incremental(r.fields(response, incrementalFields...))
	if r.err == nil {
		r.err = checkIncremental(proof, start, end)
	}
	if r.err == nil {
		return nil
	}
	return h.withEvidence(r.err, older, newer, proof.hashes)
}

func (h *head) withEvidence(err error, older, newer SignedSnapshot, hashes []Digest) error {
	var rejection *Error
	if errors.As(err, &rejection) {
		rejection.Evidence = evidenceOf(h.log.String(), older, newer, hashes)
		rejection.Hint = "Keep the evidence."
	}
	return err
}

// evidenceOf builds an evidence document (docs/reference/spec.md, section 9).
func evidenceOf(vkey string, older, newer SignedSnapshot, hashes []Digest) json.RawMessage {
	document := map[string]any{
		"format": "qed-evidence/v2",
		"vkey":   vkey,
		"kind":   "split-view",
		"notes":  []string{older.Checkpoint, newer.Checkpoint},
	}
	start, end := older.Snapshot, newer.Snapshot
	if start.Version < end.Version {
		document["kind"] = "inconsistent"
		startRoot, hashes := otherStart(start, newer, hashes)
		document["startRoot"], document["hashes"] = startRoot, hashes
	}
	written, _ := json.Marshal(document)
	return written
}

// otherStart returns the newer tree's root at the older size, if provable, and the proof.
func otherStart(start Snapshot, newer SignedSnapshot, hashes []Digest) (*Digest, []Digest) {
	end, audit := newer.Snapshot, newer.Audit
	older, root, ok := consistencyRoots(start.Version+1, start.HistoryDigest, end.Version+1, hashes)
	if ok && root == end.HistoryDigest && older != start.HistoryDigest {
		return &older, hashes
	}
	// If the older tree is the left half of the newer one, the last hash of the audit is its root.
	if powerBelow(end.Version+1) == start.Version+1 && audit[len(audit)-1] != start.HistoryDigest {
		rest := end.hash()
		for _, left := range audit[:len(audit)-1] {
			rest = historyNode(left, rest)
		}
		return &audit[len(audit)-1], []Digest{rest}
	}
	return nil, append([]Digest{}, hashes...)
}

// save replaces the file atomically.
func (h *head) save() error {
	data, err := json.Marshal(savedHead{proofFormat, "snapshot", h.log.String(), h.newest.Load()})
	if err != nil {
		return err
	}
	folder, name := filepath.Split(h.file)
	draft, err := os.CreateTemp(folder, name+".*")
	if err == nil {
		_, err = draft.Write(append(data, '\n'))
		err = errors.Join(err, draft.Sync(), draft.Close())
		if err == nil {
			err = os.Rename(draft.Name(), h.file)
		}
		if err != nil {
			os.Remove(draft.Name())
		}
	}
	if err != nil {
		return &Error{Code: "store-failed", Message: "cannot save the head: " + err.Error(), Cause: err}
	}
	h.saved = h.newest.Load()
	return nil
}

func withHint(err error, hint string) error {
	var known *Error
	if errors.As(err, &known) {
		known.Hint = hint
	}
	return err
}
