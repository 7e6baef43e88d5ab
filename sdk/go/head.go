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
	"time"
)

// head is the newest state of the log that was verified. Every other state that the log shows has
// to belong to the same history, and the newest one cannot be older than this.
type head struct {
	// log is the key that the log has now.
	log atomic.Pointer[verifierKey]
	// rotations lead from the key that the caller trusts to it, if it was rotated.
	rotations []rotation
	// isFixed is set if no rotation must be followed.
	isFixed bool
	// file keeps the head when the process ends, if there is one.
	file   string
	newest atomic.Pointer[SignedSnapshot]
	// askedAt is when the log was last asked for rotations, in nanoseconds since 1970.
	askedAt atomic.Int64
	// turn is held by whoever changes the head, or uses what follows.
	turn chan struct{}
	// settled are verified states, which need no further proof.
	settled map[int64]SignedSnapshot
}

const settledMax = 1_024

// askIncremental asks the log for the incremental proof between two versions.
type askIncremental func(start, end int64) (any, error)

// The file has the form of a saved proof, so `qed client verify` can check it.
type savedHead struct {
	Format         string          `json:"format"`
	Kind           string          `json:"kind"`
	Vkey           string          `json:"vkey"`
	SignedSnapshot *SignedSnapshot `json:"signedSnapshot"`
	Rotations      []rotation      `json:"rotations,omitempty"`
}

func newHead(log *verifierKey) *head {
	h := &head{turn: make(chan struct{}, 1), settled: map[int64]SignedSnapshot{}}
	h.log.Store(log)
	return h
}

func openHead(log *verifierKey, config Config) (*head, error) {
	h := newHead(log)
	h.file = config.HeadFile
	known := config.Head
	if h.file != "" {
		saved, err := readHead(h.file)
		if err != nil {
			return nil, err
		}
		if known == nil || saved.SignedSnapshot != nil && saved.SignedSnapshot.Snapshot.Version > known.Snapshot.Version {
			known = saved.SignedSnapshot
		}
		if present := keyAfter(log, saved.Rotations); present != nil {
			h.log.Store(present)
			h.rotations = saved.Rotations
		}
	}
	if known == nil {
		return h, nil
	}
	if err := checkSnapshot(*known, h.log.Load()); err != nil {
		return nil, withHint(err, "The head that was kept is damaged, or of another log. If its key was rotated, VKey has to be the new one.")
	}
	h.remember(*known)
	return h, nil
}

func readHead(file string) (saved savedHead, err error) {
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return saved, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err == nil {
		err = openRotations(saved.Rotations)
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

// hasSigned tells whether a line names the present key. It verifies nothing.
func (h *head) hasSigned(signed SignedSnapshot) bool { return isNamed(signed, h.log.Load()) }

// wasSigned tells the same about the earlier keys.
func (h *head) wasSigned(signed SignedSnapshot) bool {
	return slices.ContainsFunc(h.rotations, func(one rotation) bool { return isNamed(signed, one.old) })
}

// hasUnknown tells whether a line has the log's name and none of its known keys.
func (h *head) hasUnknown(signed SignedSnapshot) bool {
	log := h.log.Load()
	_, lines, _ := parseNote(signed.Checkpoint)
	return slices.ContainsFunc(lines, func(line signatureLine) bool {
		return line.name == log.name && line.id != log.id && !slices.Contains(log.earlier, line.id)
	})
}

// mayAsk tells whether it is time to ask for rotations again.
func (h *head) mayAsk() bool {
	last, now := h.askedAt.Load(), time.Now().UnixNano()
	return now-last >= int64(followEvery) && h.askedAt.CompareAndSwap(last, now)
}

func isNamed(signed SignedSnapshot, key *verifierKey) bool {
	_, lines, _ := parseNote(signed.Checkpoint)
	return slices.ContainsFunc(lines, func(line signatureLine) bool { return line.name == key.name && line.id == key.id })
}

// become goes on with another key, and with a head that it has signed. The caller has the turn.
func (h *head) become(log *verifierKey, rotations []rotation, newest *SignedSnapshot) error {
	h.rotations = rotations
	h.log.Store(log)
	clear(h.settled)
	h.newest.Store(nil)
	h.remember(*newest)
	if h.file == "" {
		return nil
	}
	return h.save()
}

func (h *head) enter(ctx context.Context) error {
	select {
	case h.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return &Error{Code: "unreachable", Message: "no answer in time", Cause: ctx.Err()}
	}
}

func (h *head) leave() { <-h.turn }

// version is that of the newest state, or -1.
func (h *head) version() int64 {
	if newest := h.newest.Load(); newest != nil {
		return newest.Snapshot.Version
	}
	return -1
}

func (h *head) remember(signed SignedSnapshot) {
	if len(h.settled) >= settledMax {
		clear(h.settled)
	}
	h.settled[signed.Snapshot.Version] = signed
	if h.version() < signed.Snapshot.Version {
		h.newest.Store(&signed)
	}
}

// settle verifies a state and its place in the history. It refuses a state that ends before the
// version `since`, which is -1 for questions about the past.
func (h *head) settle(ctx context.Context, signed SignedSnapshot, since int64, ask askIncremental) error {
	if err := h.enter(ctx); err != nil {
		return err
	}
	defer h.leave()
	state := signed.Snapshot
	known, isKnown := h.settled[state.Version]
	if !isKnown || known.Checkpoint != signed.Checkpoint || known.Snapshot != state || !slices.Equal(known.Audit, signed.Audit) {
		if err := checkSnapshot(signed, h.log.Load()); err != nil {
			return err
		}
	}
	if state.Version < since {
		return rolledBack("version %d as its newest", since, state.Version)
	}
	newest := h.newest.Load()
	if newest != nil {
		if !isKnown {
			known = *newest
		}
		if err := h.checkOneHistory(known, signed, ask); err != nil {
			return err
		}
	}
	h.remember(signed)
	if h.file == "" || h.newest.Load() == newest {
		return nil
	}
	return h.save()
}

func rolledBack(shown string, since int64, arguments ...any) error {
	arguments = append(arguments, since)
	return fail("head-rollback", "the log shows "+shown+", but version %d was verified before", arguments...)
}

// checkOneHistory verifies that one of the two states grew out of the other.
func (h *head) checkOneHistory(known, shown SignedSnapshot, ask askIncremental) error {
	older, newer := known, shown
	if shown.Snapshot.Version < known.Snapshot.Version {
		older, newer = shown, known
	}
	start, end := older.Snapshot, newer.Snapshot
	if start.Version == end.Version {
		if start.HistoryDigest == end.HistoryDigest {
			return nil
		}
		err := fail("consistency-mismatch", "the log signed two histories for version %d", start.Version)
		return h.withEvidence(err, older, newer, nil)
	}
	if isClosed(start) {
		err := fail("consistency-mismatch", "the log went on behind version %d, which closes it", start.Version)
		return h.withEvidence(err, older, newer, nil)
	}
	answer, err := ask(start.Version, end.Version)
	if err != nil {
		return err
	}
	r := reader{}
	proof := r.incremental(r.fields(answer, incrementalFields...))
	if r.err == nil {
		r.err = checkIncremental(proof, start, end)
	}
	if r.err == nil {
		return nil
	}
	return h.withEvidence(r.err, older, newer, proof.hashes)
}

func (h *head) withEvidence(err error, older, newer SignedSnapshot, hashes []Digest) error {
	var refusal *Error
	if errors.As(err, &refusal) {
		refusal.Evidence = evidenceOf(h.log.Load().String(), h.rotations, older, newer, hashes)
		refusal.Hint = "Keep the evidence."
	}
	return err
}

// evidenceOf writes a document as docs/spec.md has it in section 9.
func evidenceOf(vkey string, rotations []rotation, older, newer SignedSnapshot, hashes []Digest) json.RawMessage {
	document := map[string]any{
		"format": "qed-evidence/v1",
		"vkey":   vkey,
		"kind":   "split-view",
		"notes":  []string{older.Checkpoint, newer.Checkpoint},
	}
	if len(rotations) > 0 {
		document["rotations"] = rotations
	}
	start, end := older.Snapshot, newer.Snapshot
	if start.Version < end.Version && isClosed(start) {
		document["kind"], document["signedSnapshot"], document["note"] = "after-closing", older, newer.Checkpoint
		delete(document, "notes")
	} else if start.Version < end.Version {
		document["kind"] = "inconsistent"
		startRoot, hashes := otherStart(start, newer, hashes)
		document["startRoot"], document["hashes"] = startRoot, hashes
	}
	written, _ := json.Marshal(document)
	return written
}

// otherStart returns the root with which the newer tree began, if it can be shown, and the proof.
func otherStart(start Snapshot, newer SignedSnapshot, hashes []Digest) (*Digest, []Digest) {
	end, audit := newer.Snapshot, newer.Audit
	older, root, ok := grownRoots(start.Version+1, start.HistoryDigest, end.Version+1, hashes)
	if ok && root == end.HistoryDigest && older != start.HistoryDigest {
		return &older, hashes
	}
	// If the older tree is the left half of the newer one, the last hash of the audit is its root.
	if powerBelow(end.Version+1) == start.Version+1 && audit[len(audit)-1] != start.HistoryDigest {
		rest := entryHash(end.EventDigest, end.HyperDigest, end.Time)
		for _, left := range audit[:len(audit)-1] {
			rest = historyNode(left, rest)
		}
		return &audit[len(audit)-1], []Digest{rest}
	}
	return nil, append([]Digest{}, hashes...)
}

// save replaces the file as a whole, so that it is never half written.
func (h *head) save() error {
	data, err := json.Marshal(savedHead{"qed-proof/v1", "snapshot", h.log.Load().String(), h.newest.Load(), h.rotations})
	if err != nil {
		return err
	}
	folder, name := filepath.Split(h.file)
	if folder == "" {
		folder = "."
	}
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
		return &Error{Code: "store-failed", Message: "the head cannot be saved: " + err.Error(), Cause: err}
	}
	return nil
}

func withHint(err error, hint string) error {
	var known *Error
	if errors.As(err, &known) {
		known.Hint = hint
	}
	return err
}
