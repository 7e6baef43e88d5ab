package qed

import (
	"context"
	"encoding/json"
	"slices"
	"time"
)

// Verifier verifies saved proofs offline. An attacker can edit the key and request in a file, so
// both come from the caller. The fields are those of [Config]; only VKey is required.
type Verifier struct {
	VKey   string
	Policy []byte
	// Tenant needs its Key if it has a Name.
	Tenant       Tenant
	MaxAge       time.Duration
	PayloadsAsOf time.Time
	Now          func() time.Time

	AllowIncomplete bool
}

const (
	pagesMax = 100_000
	batchMax = 10_000
)

// savedFile records the first error of parsing or verification in err.
type savedFile struct {
	reader
	object map[string]any
	log    *verifierKey
	policy *policy
	clock  clock
	maxAge time.Duration
}

func (v Verifier) open(proof []byte, kind string) *savedFile {
	f := &savedFile{clock: clock{v.Now, v.PayloadsAsOf}, maxAge: v.MaxAge}
	f.log, f.policy, f.err = parseTrust(v.VKey, v.Policy)
	value, err := parseJSON(proof)
	f.record(err)
	f.object, _ = value.(map[string]any)
	if f.object["format"] != proofFormat {
		f.malformed("the format is not " + proofFormat)
	}
	if found := f.text(f.object["kind"]); found != kind {
		f.record(fail("bad-request", "expected a proof of kind %s, got %.40q", kind, found))
	}
	return f
}

func (f *savedFile) record(err error) {
	if f.err == nil {
		f.err = err
	}
}

func (f *savedFile) checkSignature(signed SignedSnapshot) {
	if f.err == nil {
		f.err = checkSnapshot(signed, f.log)
	}
}

// checkQuorum verifies a snapshot under the policy, directly or through the quorum proof in `parent`,
// and returns its time.
func (f *savedFile) checkQuorum(signed SignedSnapshot, parent map[string]any) (signedAt int64) {
	if f.checkSignature(signed); f.err != nil {
		return undated
	}
	value, has := parent["quorum"]
	if !has {
		signedAt, f.err = checkPolicy(signed, f.policy)
		return signedAt
	}
	state := signed.Snapshot
	quorum, later := f.response(value, []string{"incremental", "earlier"})
	if signedAt = f.checkQuorum(later, nil); later.Snapshot != state {
		signedAt = undated
	}
	if later.Snapshot.Version < state.Version {
		f.record(fail("cosignatures-missing", "the quorum has not cosigned version %d", state.Version))
	}
	f.record(verifyIncremental(quorum["incremental"], state, later.Snapshot))
	if quorum["earlier"] != nil {
		linked, earlier := f.response(quorum["earlier"], []string{"incremental"})
		signedAt = f.checkQuorum(earlier, nil)
		f.record(verifyIncremental(linked["incremental"], earlier.Snapshot, state))
	}
	if f.policy.quorum == nil {
		return state.Time
	}
	return signedAt
}

// accept verifies the snapshot of the result and returns the first error so far.
func (f *savedFile) accept(signed SignedSnapshot) error {
	f.record(f.clock.checkAge(signed.Snapshot, f.checkQuorum(signed, f.object), f.maxAge))
	return f.err
}

// Snapshot verifies a saved snapshot, such as a head file.
func (v Verifier) Snapshot(proof []byte) (*SignedSnapshot, error) {
	f := v.open(proof, "snapshot")
	signed := f.signedSnapshot(f.object["signedSnapshot"])
	if err := f.accept(signed); err != nil {
		return nil, err
	}
	return &signed, nil
}

// Incremental verifies that the two snapshots of a saved proof are consistent.
func (v Verifier) Incremental(proof []byte) (*Incremental, error) {
	f := v.open(proof, "incremental")
	start, end := f.signedSnapshot(f.object["start"]), f.signedSnapshot(f.object["end"])
	f.checkSignature(start)
	if err := f.accept(end); err != nil {
		return nil, err
	}
	if err := verifyIncremental(f.object["incremental"], start.Snapshot, end.Snapshot); err != nil {
		return nil, err
	}
	return &Incremental{start, end, proof}, nil
}

// Membership verifies a saved proof of the event's presence or absence. Check Exists.
func (v Verifier) Membership(proof, event []byte) (*Membership, error) {
	f := v.open(proof, "membership")
	tenant, err := v.Tenant.withKey()
	f.record(err)
	object, signed := f.response(f.object["membership"], membershipFields)
	parsed := f.membership(object)
	if err := f.accept(signed); err != nil {
		return nil, err
	}
	digest, err := tenant.lookupDigest(event)
	if err != nil {
		return nil, err
	}
	found, err := membershipOf(parsed, digest, signed)
	if err == nil && found.Exists && tenant.name != "" {
		return nil, fail("tenant-unproven", "a membership proof does not prove the tenant: use a receipt or a saved query")
	}
	if err == nil {
		found.Proof = proof
	}
	return found, err
}

// Receipt verifies that a saved receipt includes the event, in its tenant and with at least its
// labels. Like Client.Add, it returns both a result and an error for receipt-time.
func (v Verifier) Receipt(proof []byte, event Event) (*Added, error) {
	f := v.open(proof, "receipt")
	tenant, err := event.Tenant.or(v.Tenant).withKey()
	f.record(err)
	sent := f.fields(f.object["request"], "idempotencyKey", "events")
	query := receiptQuery{key: f.id(sent["idempotencyKey"]), events: listOf(&f.reader, sent["events"], batchMax, f.sentEvent)}
	receipt, signed := f.receipt(f.object["receipt"]), f.signedSnapshot(f.object["signedSnapshot"])
	if err := f.accept(signed); err != nil {
		return nil, err
	}
	added, err := checkReceipt(receipt, query, signed.Snapshot)
	if err != nil {
		return nil, err
	}
	digest := hash(event.Data)
	for i, one := range query.events {
		isMissing := func(label string) bool { return !slices.Contains(one.Labels, label) }
		if one.PayloadDigest == digest && one.Tenant == tenant && !slices.ContainsFunc(event.Labels, isMissing) {
			added[i].SignedSnapshot = signed
			added[i].proof = func(context.Context) (json.RawMessage, error) { return proof, nil }
			added[i].Incomplete = query.checkComplete(added, f.clock)
			return &added[i], requireComplete(added[i].Incomplete, v.AllowIncomplete)
		}
	}
	return nil, fail("query-mismatch", "the receipt is for another event, tenant or label")
}

func (r *reader) sentEvent(value any) sentEvent {
	object := r.fields(value, "payloadDigest", "labels", "tenant")
	event := sentEvent{PayloadDigest: r.digest(object["payloadDigest"]), Labels: listOf(r, object["labels"], givenMax, r.text)}
	if object["tenant"] != nil {
		event.Tenant = r.tenant(object["tenant"])
	}
	return event
}

// Find is like Query for one label.
func (v Verifier) Find(proof []byte, label string, options FindOptions) (*Found, error) {
	return v.Query(proof, [][]string{{label}}, options)
}

// Query runs Client.Query on the pages of a saved proof. The clauses and options must be those with
// which the proof was saved. The proof covers labels only, so Dates must be given as further clauses.
func (v Verifier) Query(proof []byte, clauses [][]string, options FindOptions) (*Found, error) {
	if len(options.Dates) > 0 {
		return nil, fail("bad-request", "a saved proof cannot verify date rules: add DateRange.Labels to the clauses")
	}
	run, err := newQueryRun(clauses, options, func(tenant Tenant) (keyedTenant, error) { return tenant.or(v.Tenant).withKey() })
	if err != nil {
		return nil, err
	}
	f := v.open(proof, "label")
	if query, _ := f.object["request"].(map[string]any); query["byField"] == true {
		return nil, fail("bad-request", "cannot verify a saved query by field: use qed client verify")
	}
	pages := listOf(&f.reader, f.object["pages"], pagesMax, func(page any) map[string]any {
		return f.fields(page, "response", "extension")
	})
	if f.err != nil {
		return nil, f.err
	}
	var pinned SignedSnapshot
	var largest Snapshot
	found, err := run.complete(func(q chainQuery) (*chainPage, error) {
		if len(pages) == 0 {
			return nil, fail("query-mismatch", "the pages do not cover the query")
		}
		object, signed := f.response(pages[0]["response"], chainFields)
		chain := f.chain(object)
		if q.head == nil {
			pinned, largest = signed, signed.Snapshot
			f.record(f.accept(signed))
		} else if signed.Snapshot != pinned.Snapshot {
			f.record(notPinned(pinned.Snapshot))
		}
		largest = f.checkExtension(chain.erasures, pages[0]["extension"], pinned.Snapshot, largest)
		if pages = pages[1:]; f.err != nil {
			return nil, f.err
		}
		return checkChain(chain, q, pinned.Snapshot, f.clock)
	})
	if found == nil {
		return nil, err
	}
	if len(pages) > 0 {
		return nil, fail("proof-malformed", "the pages continue after the end of the result")
	}
	found.SignedSnapshot, found.Proof, found.Incomplete = pinned, proof, err
	return found, requireComplete(err, v.AllowIncomplete)
}

// checkExtension verifies that a page's erasures are not on a fork, and returns the largest snapshot.
func (f *savedFile) checkExtension(erasures *erasuresProof, value any, pinned, largest Snapshot) Snapshot {
	if erasures != nil && erasures.signed.Snapshot.Version != pinned.Version {
		extension := f.fields(value, "incremental", "quorum?")
		f.checkQuorum(erasures.signed, extension)
		start, end := ordered(largest, erasures.signed.Snapshot)
		f.record(verifyIncremental(extension["incremental"], start, end))
		return end
	}
	if erasures != nil {
		f.checkSignature(erasures.signed)
	}
	if value != nil {
		f.malformed("unexpected extension")
	}
	return largest
}
