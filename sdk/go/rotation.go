package qed

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A log can get another key and stay the same log (docs/spec.md, section 6). The old key says which
// one comes after it, and the log files that as an event of its own. So whoever trusts an earlier key
// can follow.

const (
	keyLabel      = "qed:key"
	rotationTitle = "qed rotation v1"
	rotationsMax  = 1_000
)

// rotation is one step from a key to the next. It is also written to the file of the head.
type rotation struct {
	Version int64  `json:"version"`
	Note    string `json:"note"`

	old, next *verifierKey
}

// open reads the note, which both keys must have signed, and nobody else.
func (r *rotation) open() error {
	text, lines, err := parseNote(r.Note)
	if err != nil {
		return err
	}
	words := strings.Split(text, "\n")
	if len(words) != 5 || words[0] != rotationTitle {
		return fail("note-malformed", "this is no rotation of a key")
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
		return fail("note-malformed", "this is no rotation of the key of one log")
	}
	_, signatures, err := openNote(r.Note, []*verifierKey{r.old, r.next})
	if err == nil && len(signatures) != 2 {
		err = fail("note-unsigned", "the rotation is not signed by both keys")
	}
	return err
}

// openRotations reads all rotations of a log. Each goes on where the one before ends, and none leads
// back to a key that the log had before.
func openRotations(rotations []rotation) error {
	var used [][4]byte
	for i := range rotations {
		one := &rotations[i]
		if err := one.open(); err != nil {
			return err
		}
		if i > 0 && (one.old.String() != rotations[i-1].next.String() || one.Version <= rotations[i-1].Version) {
			return fail("proof-malformed", "the rotations of the key do not follow one another")
		}
		used = append(used, one.old.id)
		if slices.Contains(used, one.next.id) {
			return fail("proof-malformed", "a rotation leads back to an earlier key")
		}
	}
	return nil
}

// keyAfter returns the key behind the rotations for whoever trusts one of their keys. Otherwise it
// returns nil.
func keyAfter(known *verifierKey, rotations []rotation) *verifierKey {
	isKnown := false
	var earlier [][4]byte
	for _, one := range rotations {
		isKnown = isKnown || known.String() == one.old.String() || known.String() == one.next.String()
		earlier = append(earlier, one.old.id)
	}
	if !isKnown {
		return nil
	}
	present := *rotations[len(rotations)-1].next
	present.earlier = earlier
	return &present
}

// followEvery is the time between two questions for rotations while the trusted key still signs.
// Anybody can add a line to a note, so it must cost little.
const followEvery = 10 * time.Second

// underPresentKey makes sure that a state carries a signature of the key that the log has now. If the
// log has a new one, the client follows. For some time both keys can sign.
func (c *Client) underPresentKey(ctx context.Context, signed *SignedSnapshot) error {
	if c.head.isFixed {
		return nil
	}
	isTrusted := c.head.hasSigned(*signed)
	if isTrusted && !(c.head.hasUnknown(*signed) && c.head.mayAsk()) {
		return nil
	}
	if err := c.follow(ctx); err != nil && !isTrusted {
		return err
	}
	if c.head.hasSigned(*signed) || !c.head.wasSigned(*signed) {
		return nil
	}
	// The node was behind. Now it can give the same state with the new signature.
	question := get("/snapshots/" + decimal(signed.Snapshot.Version))
	question.fresh = true
	answer, err := c.caller.call(ctx, question)
	if err != nil {
		return err
	}
	r := reader{}
	again := r.signedSnapshot(answer)
	if r.err != nil {
		return r.err
	}
	if again.Snapshot != signed.Snapshot || !c.head.hasSigned(again) {
		return rolledBack("a state that only an earlier key has signed", signed.Snapshot.Version)
	}
	// Keep the cosignatures, which only the published note has.
	_, lines, _ := strings.Cut(signed.Checkpoint, "\n\n")
	again.Checkpoint += lines
	*signed = again
	return nil
}

// follow finds out which key the log has now. It believes the rotations only if they are exactly
// those that the log has filed, in a state that the new key has signed, that grew out of the newest
// one that was verified, and that the policy vouches for.
func (c *Client) follow(ctx context.Context) error {
	if err := c.head.enter(ctx); err != nil {
		return err
	}
	defer c.head.leave()
	question := get("/rotations")
	question.fresh = true
	answer, err := c.caller.call(ctx, question)
	if CodeOf(err) == "not-found" {
		return nil // A server of an older version. The signature is then refused.
	}
	if err != nil {
		return err
	}
	r := reader{}
	rotations := listOf(&r, r.fields(answer, "rotations")["rotations"], rotationsMax, r.rotation)
	if r.err == nil {
		r.err = openRotations(rotations)
	}
	log := c.head.log.Load()
	present := keyAfter(log, rotations)
	if r.err != nil || present == nil || present.id == log.id {
		return r.err
	}
	candidate := &Client{caller: c.caller, policy: c.policy, timeout: c.timeout}
	candidate.head = newHead(present)
	candidate.head.isFixed, candidate.head.rotations = true, rotations
	if newest := c.head.newest.Load(); newest != nil {
		candidate.head.remember(*newest)
	}
	found, err := candidate.Find(ctx, keyLabel, FindOptions{})
	if err != nil {
		return err
	}
	slices.Reverse(found.Events)
	isSame := func(event LoggedEvent, one rotation) bool {
		return event.Version == one.Version && event.EventDigest == sha256.Sum256([]byte(one.Note))
	}
	if !slices.EqualFunc(found.Events, rotations, isSame) {
		return fail("proof-question", "the log shows other rotations of its key than it has filed")
	}
	return c.head.become(present, rotations, candidate.head.newest.Load())
}

func (r *reader) rotation(value any) rotation {
	object := r.fields(value, "version", "note")
	return rotation{Version: r.number(object["version"]), Note: r.text(object["note"])}
}

func (k *verifierKey) String() string {
	return fmt.Sprintf("%s+%x+%s", k.name, k.id, encodeBase64(append([]byte{k.kind}, k.publicKey...)))
}
