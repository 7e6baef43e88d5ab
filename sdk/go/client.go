// Package qed is the client of a qed log: it adds events, finds them, asks for proofs, and checks
// every answer before it returns it.
//
//	log, err := qed.New(qed.Config{
//		Endpoints: []string{"http://127.0.0.1:8800"},
//		VKey:      "qed.local/…", // qed start prints it
//	})
//	added, err := log.Add(ctx, []byte("alice pays bob 10"))
//	found, err := log.Membership(ctx, []byte("alice pays bob 10"))
//
// Everything that is returned without an error was signed by the log, belongs to the one history
// that this client has seen so far, and answers the question that was asked. See [Refused] for what
// an error means.
package qed

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// Config says where the log is and whom to trust. Endpoints and VKey are needed.
type Config struct {
	// Endpoints are the URLs of the nodes, such as http://127.0.0.1:8800. If one fails, the next one
	// is asked, so name them all.
	Endpoints []string
	// VKey is the public key of the log, which `qed start` prints. Get it from its operator. If the log
	// has got another key since, the client follows.
	VKey string
	// Policy is the text of a policy file (C2SP tlog-policy). Its quorum has to vouch for every
	// state of the log. By default nobody has to.
	Policy string
	APIKey string
	// HeadFile keeps the newest verified state from one run to the next, so that the log cannot go
	// back in between. Each running client needs a file of its own.
	HeadFile string
	// Head is the same for who keeps it elsewhere: what Client.Head returned the last time. Keep
	// Client.VKey beside it.
	Head *SignedSnapshot
	// SendEvents sends the events themselves, for a log that keeps them. By default only their
	// digests leave this program.
	SendEvents bool
	// Timeout is for one call with all its repetitions. The default is 30 s.
	Timeout time.Duration
	// HTTPClient is for other certificates or proxies. Redirections are never followed.
	HTTPClient *http.Client
}

// Client can be used by many goroutines at once.
type Client struct {
	caller     *caller
	head       *head
	policy     *policy
	cosigned   atomic.Pointer[SignedSnapshot] // the largest snapshot with a quorum
	sendEvents bool
	timeout    time.Duration
}

// New checks the configuration. It sends nothing.
func New(config Config) (*Client, error) {
	log, err := parseVkey(config.VKey)
	if err != nil {
		return nil, err
	}
	if log.kind != logKey {
		return nil, fail("key-malformed", "%s is the vkey of a cosigner, not of a log", log.name)
	}
	if len(config.Endpoints) == 0 {
		return nil, fail("bad-request", "there is no endpoint")
	}
	client := &Client{sendEvents: config.SendEvents, timeout: config.Timeout}
	if client.timeout <= 0 {
		client.timeout = 30 * time.Second
	}
	if config.Policy != "" {
		if client.policy, err = parsePolicy(config.Policy); err != nil {
			return nil, err
		}
	}
	httpClient := http.Client{}
	if config.HTTPClient != nil {
		httpClient = *config.HTTPClient
	}
	// The API key is only for the servers that were named.
	httpClient.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	client.caller = &caller{apiKey: config.APIKey, http: &httpClient}
	for _, endpoint := range config.Endpoints {
		address, err := url.Parse(endpoint)
		if err != nil || address.Scheme != "http" && address.Scheme != "https" || address.Host == "" {
			return nil, fail("bad-request", "%q is not the URL of a node", endpoint)
		}
		client.caller.nodes = append(client.caller.nodes, strings.TrimSuffix(endpoint, "/"))
	}
	client.head, err = openHead(log, config)
	return client, err
}

// Head returns the newest state that was verified, or nil. It can be kept as JSON.
func (c *Client) Head() *SignedSnapshot { return c.head.newest.Load() }

// VKey returns the vkey that the log has now. It differs from that in Config if the client has
// followed when the log's key was rotated.
func (c *Client) VKey() string { return c.head.log.Load().String() }

const rollbackTries = 5

// present asks about the present. The answer must not be older than what was known before the
// question. A node that shows less may only lag, so the next one is asked for a fresh answer.
func (c *Client) present(ctx context.Context, ask func(since int64, fresh bool) error) error {
	since := c.head.version()
	for try := 1; ; try++ {
		err := ask(since, try > 1)
		if since >= 0 && CodeOf(err) == "log-empty" {
			err = rolledBack("no event at all", since)
		}
		if CodeOf(err) != "head-rollback" || try == rollbackTries || !sleep(ctx, backoffFirst<<(try-1)) {
			return err
		}
		c.caller.turn()
	}
}

// settle verifies a state of the log: its signature, its place in the history, and the quorum. It
// replaces one that only an earlier key has signed by the same one with a newer signature.
func (c *Client) settle(ctx context.Context, signed *SignedSnapshot, since int64) error {
	if err := c.underPresentKey(ctx, signed); err != nil {
		return err
	}
	ask := func(start, end int64) (any, error) {
		return c.caller.call(ctx, post("/proofs/incremental", map[string]any{"start": start, "end": end}))
	}
	if err := c.head.settle(ctx, *signed, since, ask); err != nil || c.policy == nil {
		return err
	}
	return c.vouch(ctx, *signed, ask)
}

const (
	vouchWait    = 50 * time.Millisecond
	vouchMargin  = 250 * time.Millisecond
	publishedMax = 8
)

// vouch waits until the quorum has cosigned this state or a later one. Cosignatures come with the
// snapshots that the log publishes, a moment after an event. All states lie on one history, so a
// quorum behind a later one vouches for this one, too.
func (c *Client) vouch(ctx context.Context, signed SignedSnapshot, ask askIncremental) error {
	version := signed.Snapshot.Version
	missing := checkPolicy(signed.Checkpoint, c.policy)
	if missing == nil {
		c.recordCosigned(signed)
	} else if CodeOf(missing) != "cosignatures-missing" {
		return missing
	}
	for !covers(c.cosigned.Load(), version) {
		deadline, _ := ctx.Deadline()
		if time.Until(deadline) < vouchMargin || !sleep(ctx, vouchWait) {
			return missing
		}
		later, err := c.askVouched(ctx, version)
		if err != nil {
			return err
		}
		if later == nil {
			continue
		}
		if err := c.underPresentKey(ctx, later); err != nil {
			return err
		}
		if err := c.head.settle(ctx, *later, -1, ask); err != nil {
			return err
		}
		c.recordCosigned(*later)
	}
	return nil
}

func covers(signed *SignedSnapshot, version int64) bool {
	return signed != nil && signed.Snapshot.Version >= version
}

func (c *Client) recordCosigned(signed SignedSnapshot) {
	for {
		known := c.cosigned.Load()
		if covers(known, signed.Snapshot.Version) || c.cosigned.CompareAndSwap(known, &signed) {
			return
		}
	}
}

// askVouched returns a published snapshot from this version on that the quorum has cosigned, if
// there is one yet.
func (c *Client) askVouched(ctx context.Context, version int64) (*SignedSnapshot, error) {
	path := "/snapshots?from=" + decimal(version) + "&limit=" + decimal(publishedMax)
	answer, err := c.caller.call(ctx, get(path))
	if err != nil {
		return nil, err
	}
	object, _ := answer.(map[string]any)
	r := reader{}
	published := listOf(&r, object["snapshots"], publishedMax, r.signedSnapshot)
	if r.err != nil {
		return nil, r.err
	}
	if len(published) == 0 {
		c.caller.turn()
	}
	for _, signed := range published {
		err := checkPolicy(signed.Checkpoint, c.policy)
		if err == nil && signed.Snapshot.Version >= version {
			return &signed, nil
		}
		if err != nil && CodeOf(err) != "cosignatures-missing" {
			return nil, err
		}
	}
	return nil, nil
}

// Membership is proven: the event is in the log, or it is not.
type Membership struct {
	Exists bool
	// Version is the first one that logged the event, and Time the time of that by the clock of the
	// log. Both are zero if it is not in the log.
	Version        int64
	Time           time.Time
	EventDigest    Digest
	SignedSnapshot SignedSnapshot
	// Proof is a document that `qed client verify` checks without the log. Memberships leaves it out.
	Proof json.RawMessage
}

// Membership asks whether an event is in the log. The bytes must be those that were added.
func (c *Client) Membership(ctx context.Context, event []byte) (*Membership, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	digest := Digest(sha256.Sum256(event))
	found := &Membership{EventDigest: digest}
	err := c.present(ctx, func(since int64, fresh bool) error {
		question := post("/proofs/membership", map[string]any{"eventDigest": digest})
		question.fresh = fresh
		answer, err := c.caller.call(ctx, question)
		if err != nil {
			return err
		}
		r := reader{}
		object, signed := r.answer(answer, membershipFields)
		proof := r.membership(object)
		if r.err != nil {
			return r.err
		}
		if err := c.settle(ctx, &signed, since); err != nil {
			return err
		}
		if err := checkMembership(proof, digest, signed.Snapshot); err != nil {
			return err
		}
		object["signedSnapshot"] = signed
		found.Exists, found.SignedSnapshot = proof.exists, signed
		if proof.exists {
			found.Version, found.Time = *proof.version, time.UnixMilli(proof.entry.time)
		}
		found.Proof, err = c.savedProof(ctx, "membership", signed.Snapshot, map[string]any{
			"question":   map[string]any{"eventDigest": digest, "version": signed.Snapshot.Version},
			"membership": answer,
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	return found, nil
}

// savedProof writes a proof about a verified snapshot. Under a policy it includes a cosigned snapshot
// and the consistency proof that leads there, so that it verifies offline under the same policy.
func (c *Client) savedProof(ctx context.Context, kind string, state Snapshot, fields map[string]any) (json.RawMessage, error) {
	if c.policy != nil {
		cosigned := *c.cosigned.Load()
		if err := c.underPresentKey(ctx, &cosigned); err != nil {
			return nil, err
		}
		if err := checkSnapshot(cosigned, c.head.log.Load()); err != nil {
			return nil, err
		}
		proof, err := c.consistencyProof(ctx, state, cosigned.Snapshot)
		if err != nil {
			return nil, err
		}
		fields["quorum"] = map[string]any{"signedSnapshot": cosigned, "incremental": proof}
	}
	fields["format"], fields["kind"], fields["vkey"] = "qed-proof/v1", kind, c.head.log.Load().String()
	return json.Marshal(fields)
}

// Memberships asks about many events, and answers in their order.
func (c *Client) Memberships(ctx context.Context, events [][]byte) ([]Membership, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var found []Membership
	for len(events) > 0 {
		count := min(len(events), entriesMax)
		some, err := c.someMemberships(ctx, events[:count])
		if err != nil {
			return nil, err
		}
		found, events = append(found, some...), events[count:]
	}
	return found, nil
}

func (c *Client) someMemberships(ctx context.Context, events [][]byte) ([]Membership, error) {
	digests := make([]Digest, len(events))
	for i, event := range events {
		digests[i] = sha256.Sum256(event)
	}
	found := make([]Membership, len(events))
	return found, c.present(ctx, func(since int64, fresh bool) error {
		question := post("/proofs/membership/bulk", map[string]any{"eventDigests": digests})
		question.fresh = fresh
		proof, signed, err := c.entries(ctx, question, since, membershipsFields, (*reader).memberships)
		if err != nil {
			return err
		}
		if err := checkMemberships(proof, digests, signed.Snapshot); err != nil {
			return err
		}
		logged := map[Digest]placedEntry{}
		for _, entry := range proof.entries {
			logged[entry.eventDigest] = entry
		}
		for i, digest := range digests {
			found[i] = Membership{EventDigest: digest, SignedSnapshot: signed}
			if entry, exists := logged[digest]; exists {
				found[i].Exists, found[i].Version, found[i].Time = true, entry.version, time.UnixMilli(entry.time)
			}
		}
		return nil
	})
}

// entries asks for a proof about entries, and verifies the state of the log that it is about.
func (c *Client) entries(
	ctx context.Context,
	question request,
	since int64,
	names []string,
	read func(*reader, map[string]any) entriesProof,
) (proof entriesProof, signed SignedSnapshot, err error) {
	answer, err := c.caller.call(ctx, question)
	if err != nil {
		return proof, signed, err
	}
	r := reader{}
	object, signed := r.answer(answer, names)
	proof = read(&r, object)
	if r.err != nil {
		return proof, signed, r.err
	}
	err = c.settle(ctx, &signed, since)
	return proof, signed, err
}

// Snapshot returns the newest state of the log.
func (c *Client) Snapshot(ctx context.Context) (*SignedSnapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var signed *SignedSnapshot
	err := c.present(ctx, func(since int64, fresh bool) (err error) {
		question := get("/snapshots/latest")
		question.fresh = fresh
		signed, err = c.askSnapshot(ctx, question, since)
		return err
	})
	return signed, err
}

// SnapshotAt returns the first signed state that covers a version: events that were added together
// share one.
func (c *Client) SnapshotAt(ctx context.Context, version int64) (*SignedSnapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	signed, err := c.askSnapshot(ctx, get("/snapshots/"+decimal(version)), -1)
	if err == nil && signed.Snapshot.Version < version {
		return nil, fail("proof-question", "the snapshot ends before version %d", version)
	}
	return signed, err
}

func (c *Client) askSnapshot(ctx context.Context, question request, since int64) (*SignedSnapshot, error) {
	answer, err := c.caller.call(ctx, question)
	if err != nil {
		return nil, err
	}
	r := reader{}
	signed := r.signedSnapshot(answer)
	if r.err != nil {
		return nil, r.err
	}
	if err := c.settle(ctx, &signed, since); err != nil {
		return nil, err
	}
	return &signed, nil
}

// Incremental is proven: the log at End begins with all of the log at Start, unchanged.
type Incremental struct {
	Start, End SignedSnapshot
	// Proof is a document that `qed client verify` checks without the log.
	Proof json.RawMessage
}

// Incremental proves that the log only grew between two versions. Only the ends of batches are
// signed, so the proof is about the ends of those that hold the two versions.
func (c *Client) Incremental(ctx context.Context, start, end int64) (*Incremental, error) {
	if start > end {
		return nil, fail("range-reversed", "version %d lies behind version %d", start, end)
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	first, err := c.SnapshotAt(ctx, start)
	if err != nil {
		return nil, err
	}
	last, err := c.SnapshotAt(ctx, end)
	if err != nil {
		return nil, err
	}
	proof, err := c.consistencyProof(ctx, first.Snapshot, last.Snapshot)
	if err != nil {
		return nil, err
	}
	fields := map[string]any{"start": first, "end": last, "incremental": proof}
	saved, err := c.savedProof(ctx, "incremental", last.Snapshot, fields)
	if err != nil {
		return nil, err
	}
	return &Incremental{*first, *last, saved}, nil
}

// consistencyProof fetches and verifies the proof between two verified snapshots.
func (c *Client) consistencyProof(ctx context.Context, start, end Snapshot) (any, error) {
	fields := map[string]any{"start": start.Version, "end": end.Version}
	if start == end {
		fields["hashes"] = []Digest{}
		return fields, nil
	}
	response, err := c.caller.call(ctx, post("/proofs/incremental", fields))
	if err != nil {
		return nil, err
	}
	r := reader{}
	proof := r.incremental(r.fields(response, incrementalFields...))
	if r.err != nil {
		return nil, r.err
	}
	return response, checkIncremental(proof, start, end)
}
