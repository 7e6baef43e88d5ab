package qed

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Key rotation (docs/reference/spec.md, section 6). The old key signs its successor and the log records that
// as an event, so a client that trusts an earlier key can follow the chain.

const (
	rotationTitle = "qed rotation v1"
	rotationsMax  = 1_000
)

// rotation is one step from a key to the next. It is also written to the file of the head.
type rotation struct {
	Version int64  `json:"version"`
	Note    string `json:"note"`

	old, next *verifierKey
}

// open parses the note, which must be signed by exactly the old and new keys.
func (r *rotation) open() error {
	text, lines, err := parseNote(r.Note)
	if err != nil {
		return err
	}
	words := strings.Split(text, "\n")
	if len(words) != 5 || words[0] != rotationTitle {
		return fail("note-malformed", "this is not a key rotation")
	}
	if r.old, err = parseVkey(words[1]); err != nil {
		return err
	}
	if r.next, err = parseVkey(words[2]); err != nil {
		return err
	}
	_, isTime := parseDecimal(words[3])
	areKeys := r.old.kind == logKey && r.next.kind == logKey && r.old.name == r.next.name && r.old.id != r.next.id
	if !isTime || !areKeys || len(lines) != 2 || lines[0].id != r.old.id || lines[1].id != r.next.id {
		return fail("note-malformed", "rotation has an invalid time, keys or signers")
	}
	_, signatures, err := openNote(r.Note, []*verifierKey{r.old, r.next})
	if err == nil && len(signatures) != 2 {
		err = fail("note-unsigned", "the rotation is not signed by both keys")
	}
	return err
}

// openRotations verifies that the rotations form a chain and never reuse a key.
func openRotations(rotations []rotation) error {
	var used [][4]byte
	for i := range rotations {
		one := &rotations[i]
		if err := one.open(); err != nil {
			return err
		}
		if i > 0 && (one.old.String() != rotations[i-1].next.String() || one.Version <= rotations[i-1].Version) {
			return fail("proof-malformed", "the rotations of the key do not form a chain")
		}
		used = append(used, one.old.id)
		if slices.Contains(used, one.next.id) {
			return fail("proof-malformed", "a rotation leads back to an earlier key")
		}
	}
	return nil
}

// keyAfter returns the last key of the chain, or nil if known is not in the chain.
func keyAfter(known *verifierKey, rotations []rotation) *verifierKey {
	isKnown := false
	for _, one := range rotations {
		isKnown = isKnown || known.String() == one.old.String() || known.String() == one.next.String()
	}
	if !isKnown {
		return nil
	}
	current := *rotations[len(rotations)-1].next
	current.earlier = rotations
	return &current
}

// followEvery rate-limits rotation fetches while the trusted key still signs, because an attacker
// can add signature lines to a note.
const followEvery = 10 * time.Second

// ensureCurrentKey ensures that a snapshot is signed by the current key, following rotations if
// needed. Both keys may sign during a transition.
func (c *Client) ensureCurrentKey(ctx context.Context, signed *SignedSnapshot) error {
	if c.head.isFixed {
		return nil
	}
	isTrusted := c.head.hasSigned(*signed)
	if isTrusted && !(c.head.hasUnknown(*signed) && c.head.mayFetch()) {
		return nil
	}
	if err := c.follow(ctx); err != nil && !isTrusted {
		return err
	}
	if c.head.hasSigned(*signed) || !c.head.wasSigned(*signed) {
		return nil
	}
	// The node was lagging. Refetch the snapshot with the new signature.
	query := get("/snapshots/" + decimal(signed.Snapshot.Version))
	query.fresh = true
	response, err := c.caller.call(ctx, query)
	if err != nil {
		return err
	}
	r := reader{}
	again := r.signedSnapshot(response)
	if r.err != nil {
		return r.err
	}
	version := signed.Snapshot.Version
	if again.Snapshot.Version != version || !c.head.hasSigned(again) {
		return fail("key-retired", "only a retired key has signed version %d", version)
	}
	if again.Snapshot != signed.Snapshot {
		return fail("retired-key-misused", "the log returned another history for version %d under a retired key", version)
	}
	// Keep the cosignatures, which only the published note has.
	_, lines, _ := strings.Cut(signed.Checkpoint, "\n\n")
	again.Checkpoint += lines
	*signed = again
	return nil
}

// follow discovers the current key. The rotations must match those logged in a snapshot that is
// signed by the new key, extends the trusted head and satisfies the policy.
func (c *Client) follow(ctx context.Context) error {
	if err := c.head.lock(ctx); err != nil {
		return err
	}
	defer c.head.unlock()
	query := get("/rotations")
	query.fresh = true
	response, err := c.caller.call(ctx, query)
	if CodeOf(err) == "not-found" {
		return nil // The unknown signature is then rejected.
	}
	if err != nil {
		return err
	}
	r := reader{}
	rotations := listOf(&r, r.fields(response, "rotations")["rotations"], rotationsMax, r.rotation)
	if r.err == nil {
		r.err = openRotations(rotations)
	}
	if r.err != nil {
		return r.err
	}
	log := c.head.log.Load()
	current := keyAfter(log, rotations)
	if current == nil || current.id == log.id {
		return nil
	}
	candidate := &Client{caller: c.caller, policy: c.policy, timeout: c.timeout, clock: c.clock}
	candidate.head = newHead(current)
	candidate.head.isFixed, candidate.head.rotations = true, rotations
	// Not cached as verified, because only the old key is known to have signed it.
	candidate.head.newest.Store(c.head.newest.Load())
	found, err := candidate.Find(ctx, "qed:rotation", FindOptions{Ascending: true, DigestsOnly: true, Linearizable: true})
	if err != nil {
		return err
	}
	isSame := func(event LoggedEvent, one rotation) bool {
		return event.Version == one.Version && event.EventDigest == sha256.Sum256([]byte(one.Note))
	}
	if !slices.EqualFunc(found.Events, rotations, isSame) {
		return fail("query-mismatch", "the rotation list does not match the logged rotations")
	}
	// The query rejects a rollback, so the new key has signed the head's version.
	newest := candidate.head.verified[candidate.head.version()]
	return c.head.switchKey(current, rotations, &newest)
}

func (r *reader) rotation(value any) rotation {
	object := r.fields(value, "version", "note")
	return rotation{Version: r.number(object["version"]), Note: r.text(object["note"])}
}

func (k *verifierKey) String() string {
	return fmt.Sprintf("%s+%x+%s", k.name, k.id, encodeBase64(append([]byte{k.kind}, k.publicKey...)))
}
