package qed

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Event is what is added.
type Event struct {
	Data []byte
	// Labels are up to 15 texts that the event is filed under, such as user:alice. Find finds it
	// there.
	Labels []string
}

// AddOption changes how events are added.
type AddOption func(*addOptions)

type addOptions struct {
	labels []string
	key    string
}

// WithLabels files the event under these labels; in AddAll, all events.
func WithLabels(labels ...string) AddOption {
	return func(options *addOptions) { options.labels = append(options.labels, labels...) }
}

// WithKey names the request, for example shop/order-4711. Events that are sent again under their
// key are logged once, if that is within ten minutes. All who add to a log share these keys, so
// begin them with the name of the application. By default the key is random.
func WithKey(key string) AddOption {
	return func(options *addOptions) { options.key = key }
}

// Added says where an event is in the log. That is proven.
type Added struct {
	Version     int64
	EventDigest Digest
	// SignedSnapshot is the receipt: the log has signed everything up to the event.
	SignedSnapshot SignedSnapshot
}

// Add logs an event. If the answer is lost, it is sent again, to another node if there is one, and
// the event is still logged once.
func (c *Client) Add(ctx context.Context, event []byte, options ...AddOption) (*Added, error) {
	added, err := c.AddAll(ctx, []Event{{Data: event}}, options...)
	if err != nil {
		return nil, err
	}
	return &added[0], nil
}

// AddAll logs events at once: all of them, or none. Together with their labels they can be 10,000.
func (c *Client) AddAll(ctx context.Context, events []Event, options ...AddOption) ([]Added, error) {
	var chosen addOptions
	for _, option := range options {
		option(&chosen)
	}
	if len(events) == 0 {
		return nil, fail("batch-empty", "there is no event to add")
	}
	// What is sent again under a key of the caller is answered as the first time.
	since := int64(-1)
	if chosen.key == "" {
		chosen.key, since = randomKey(), c.head.version()
	} else if !isKey(chosen.key) {
		return nil, fail("bad-request", "a key has 1 to 200 bytes, no control characters and no outer blanks")
	}
	batch := newBatch(events, chosen.labels)
	for _, event := range batch.events {
		if !utf8.ValidString(strings.Join(event.Labels, "")) {
			return nil, fail("bad-request", "a label is not UTF-8")
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	answer, err := c.caller.call(ctx, c.addRequest(batch, chosen.key))
	if err != nil {
		return nil, err
	}
	first, signed, err := readAdded(answer, batch)
	if err != nil {
		return nil, err
	}
	if err := c.checkAdded(ctx, batch, first, &signed, since); err != nil {
		return nil, afterLogging(err, first)
	}
	added := make([]Added, len(events))
	for i := range events {
		at := batch.places[i]
		added[i] = Added{first + int64(at), batch.digests[at], signed}
	}
	return added, nil
}

// batch holds the events as they are logged: behind each event come the marks of its labels.
type batch struct {
	events []Event
	// places are the positions of the events among the digests.
	places  []int
	digests []Digest
	// labels has the digest of the label for each mark. The rest is zero.
	labels []Digest
}

func newBatch(events []Event, labels []string) *batch {
	b := &batch{}
	for _, event := range events {
		event.Labels = append(event.Labels[:len(event.Labels):len(event.Labels)], labels...)
		b.events = append(b.events, event)
		b.places = append(b.places, len(b.digests))
		b.digests = append(b.digests, sha256.Sum256(event.Data))
		b.labels = append(b.labels, Digest{})
		for _, label := range event.Labels {
			b.digests = append(b.digests, Digest{})
			b.labels = append(b.labels, labelDigest(label))
		}
	}
	return b
}

// place fills in the marks, which hold the version of their event.
func (b *batch) place(first int64) {
	event := first
	for i, label := range b.labels {
		if label == (Digest{}) {
			event = first + int64(i)
		} else {
			b.digests[i] = markOf(label, event)
		}
	}
}

func (c *Client) addRequest(b *batch, key string) request {
	if !c.sendEvents && len(b.digests) == len(b.events) {
		asked := request{method: "POST", path: "/events/bulk/digests", mediaType: "application/octet-stream", key: key}
		for _, digest := range b.digests {
			asked.body = append(asked.body, digest[:]...)
		}
		return asked
	}
	items := make([]map[string]any, len(b.events))
	for i, event := range b.events {
		items[i] = map[string]any{"eventDigest": b.digests[b.places[i]]}
		if c.sendEvents {
			items[i] = map[string]any{"eventBase64": base64.StdEncoding.EncodeToString(event.Data)}
			if len(event.Data) == 0 {
				items[i]["empty"] = true
			}
		}
		if len(event.Labels) > 0 {
			items[i]["labels"] = event.Labels
		}
	}
	asked := post("/events/bulk", map[string]any{"events": items})
	asked.key = key
	return asked
}

// readAdded returns the first version, and the state of the log that holds the events. The answer
// may have further fields, so that servers can add some.
func readAdded(answer any, b *batch) (first int64, signed SignedSnapshot, err error) {
	r := reader{}
	object, _ := answer.(map[string]any)
	versions := listOf(&r, object["versions"], 2, r.number)
	signed = r.signedSnapshot(object["signedSnapshot"])
	if r.err != nil {
		return 0, signed, r.err
	}
	if len(versions) != 2 || versions[1]-versions[0]+1 != int64(len(b.digests)) {
		return 0, signed, fail("proof-question", "the log took another number of events than were sent")
	}
	return versions[0], signed, nil
}

// checkAdded verifies that the log holds the events and their labels at these versions.
func (c *Client) checkAdded(ctx context.Context, b *batch, first int64, signed *SignedSnapshot, since int64) error {
	if err := c.settle(ctx, signed, since); err != nil {
		return err
	}
	// A replayed response to an earlier append of the same events would pass every other check.
	if first <= since {
		return fail("proof-question", "version %d was in the log before this append", first)
	}
	b.place(first)
	state := signed.Snapshot
	last := first + int64(len(b.digests)) - 1
	if last > state.Version {
		return fail("snapshot-mismatch", "the log says version %d, but signed only up to %d", last, state.Version)
	}
	// The signed snapshot proves its last entry by itself.
	if first == state.Version && b.digests[0] == state.EventDigest {
		return nil
	}
	for next := first; next <= last; {
		limit := min(int(last-next)+1, entriesMax)
		path := "/events?from=" + decimal(next) + "&limit=" + strconv.Itoa(limit) + "&at=" + decimal(state.Version)
		proof, shown, err := c.entries(ctx, get(path), -1, listFields, (*reader).list)
		if err == nil && shown.Snapshot != state {
			err = fail("proof-question", "the entries are not proven in the snapshot of version %d", state.Version)
		}
		if err == nil {
			err = checkList(proof, next, limit, shown.Snapshot)
		}
		if err != nil {
			return err
		}
		for _, entry := range proof.entries {
			if entry.eventDigest != b.digests[entry.version-first] {
				return fail("proof-question", "version %d is not the event or label that was added", entry.version)
			}
		}
		next += int64(len(proof.entries))
	}
	return nil
}

// afterLogging is for errors that say nothing against the log: the events are in it all the same.
func afterLogging(err error, version int64) error {
	var known *Error
	if !errors.As(err, &known) || Refused(err) {
		return err
	}
	taken := fail(known.Code, "the log took the events from version %d on, but that could not be checked: %s",
		version, known.Message)
	taken.Hint, taken.Cause = "Do not add them again. Ask for their membership later.", err
	return taken
}

func randomKey() string {
	var key [16]byte
	if _, err := rand.Read(key[:]); err != nil {
		panic(err)
	}
	return hex.EncodeToString(key[:])
}

func isKey(key string) bool {
	return utf8.ValidString(key) && len(key) <= 200 && strings.TrimSpace(key) == key &&
		!strings.ContainsFunc(key, unicode.IsControl)
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }
