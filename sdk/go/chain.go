package qed

import (
	"cmp"
	"maps"
	"slices"
)

// Verifies one page of a chain query (docs/reference/spec.md, section 8).

const (
	chainsMax = 256
	numberMax = numberLimit - 1
)

// selector is a label or a system kind. The zero value selects all client events of the tenant.
type selector struct {
	Label string `json:"label,omitempty"`
	Kind  Kind   `json:"kind,omitempty"`
}

type chainID struct {
	kind          Kind
	tenant, label id
}

func (s selector) in(tenant keyedTenant) chainID {
	if s.Label == "" {
		return chainID{s.Kind, tenant.id, id{}}
	}
	return chainID{s.Kind, tenant.id, tenant.labelDigest(s.Label)}
}

func (c chainID) key() Digest {
	return hash([]byte("qed index v2\x00"), []byte{byte(c.kind)}, c.tenant[:], c.label[:])
}

// point is a proven event of a chain.
type point struct{ version, time, position, previous int64 }

// length is the number of events up to and including p, which may be nil.
func (p *point) length() int64 {
	if p == nil {
		return 0
	}
	return p.position + 1
}

// interval has inclusive bounds on version and time.
type interval struct{ from, to, since, until int64 }

func (i interval) startsAfter(p *point) bool { return p.version < i.from || p.time < i.since }

func (i interval) endsBefore(p *point) bool { return p.version > i.to || p.time > i.until }

// bounds are the chain's ends inside the interval and their neighbours outside it.
type bounds struct{ before, first, last, after *point }

type chainQuery struct {
	interval
	tenant              keyedTenant
	chains              []selector
	match               [][]string
	ascending, payloads bool
	limit               int64
	// head is set in a pinned query, for the snapshot of version `at`.
	head *point
	at   int64
	// reached is the last event of the previous page, if any. The first page proved the bounds.
	reached *point
	bounds  bounds
}

// scope returns the fields that requests and saved proofs share. Unset bounds are nil.
func (q chainQuery) scope() map[string]any {
	fields := map[string]any{
		"from": unless(q.from, 0), "to": unless(q.to, numberMax),
		"since": unless(q.since, 0), "until": unless(q.until, numberMax),
		"order": "desc",
	}
	if q.ascending {
		fields["order"] = "asc"
	}
	return fields
}

func unless[T comparable](value, unset T) any {
	if value == unset {
		return nil
	}
	return value
}

func (q chainQuery) request() request {
	body := q.scope()
	body["encoding"] = "compact"
	body["tenant"], body["limit"], body["payloads"] = unless(q.tenant.name, ""), q.limit, q.payloads
	if len(q.chains) > 1 {
		body["chains"] = q.chains
	} else {
		body["label"], body["kind"] = unless(q.chains[0].Label, ""), unless(q.chains[0].Kind, KindClient)
	}
	if q.match != nil {
		body["match"] = q.match
	}
	if q.head != nil {
		body["at"], body["head"] = q.at, q.head.version
	}
	if q.reached != nil {
		start, _, available := q.span(q.bounds)
		body["position"], body["limit"] = start, min(q.limit, available)
	}
	maps.DeleteFunc(body, func(_ string, value any) bool { return value == nil })
	return post("/proofs/label", body)
}

// span returns the page's first position, and the number of events from there to the far bound.
func (q chainQuery) span(b bounds) (start, step, available int64) {
	near, far, step := b.last, b.first, int64(-1)
	if q.ascending {
		near, far, step = far, near, 1
	}
	if near == nil {
		return 0, step, 0
	}
	start = near.position
	if q.reached != nil {
		start = q.reached.position + step
	}
	return start, step, (far.position-start)*step + 1
}

// pinned returns the query for one of its chains in the snapshot of the page.
func (q chainQuery) pinned(page *chainPage, index int) *chainQuery {
	q.chains, q.head, q.at = q.chains[index:index+1], page.heads[index], page.version
	return &q
}

type chainProof struct {
	// index is nil on a pinned page, and bounds after the first page. Heads and bounds can be nil.
	index                 []treeItem
	heads, bounds, events []*logEntry
	read                  int64
	erasures              *erasuresProof
	history               []Digest
}

func (r *reader) chain(object map[string]any) chainProof {
	proof := chainProof{
		heads:    listOf(r, object["heads"], chainsMax, r.bound),
		events:   r.pageEvents(object["events"]),
		read:     r.number(object["read"]),
		erasures: r.erasures(object["erasures"]),
		history:  listOf(r, object["history"], (entriesMax+chainsMax+4)*64, r.digest),
	}
	if object["index"] != nil {
		proof.index = listOf(r, object["index"], treeItemsMax, r.treeItem)
	}
	if object["bounds"] != nil {
		names := []string{"before", "first", "last", "after"}
		fields := r.fields(object["bounds"], names...)
		for _, name := range names {
			proof.bounds = append(proof.bounds, r.bound(fields[name]))
		}
	}
	return proof
}

func (r *reader) bound(value any) *logEntry {
	if value == nil {
		return nil
	}
	entry := r.logEntry(value)
	if entry.payload != nil || entry.erasedBy != nil {
		r.malformed("a head or bound has a payload or erasedBy")
	}
	return entry
}

type chainPage struct {
	// version is that of the snapshot.
	version int64
	heads   []*point
	bounds  bounds
	// count is the number of events of the read chain in the interval.
	count   int64
	matches []LoggedEvent
	// next is nil at the far bound. A short page never ends a query.
	next *chainQuery
}

// checkChain verifies a page. The caller verifies its snapshot and that of its erasures.
func checkChain(proof chainProof, q chainQuery, state Snapshot, clock clock) (*chainPage, error) {
	if err := checkIndex(proof, q, state); err != nil {
		return nil, err
	}
	if err := checkEntries(nonNil(proof.events, proof.heads, proof.bounds), proof.history, state); err != nil {
		return nil, err
	}
	page := &chainPage{version: state.Version, bounds: q.bounds}
	if q.head != nil {
		page.heads = []*point{q.head}
	}
	read := 0
	for i, entry := range proof.heads {
		head, err := pointsOf(q.chains[i].in(q.tenant), entry)
		if err != nil {
			return nil, err
		}
		page.heads = append(page.heads, head[0])
		if head[0].length() < page.heads[read].length() {
			read = i
		}
	}
	if proof.read != int64(read) || (proof.bounds == nil) != (q.reached != nil) {
		return nil, fail("query-mismatch", "the response is for another chain or page")
	}
	err := page.checkPositions(proof, q, read)
	if err == nil {
		page.matches, err = accountMatches(proof, q, state, clock)
	}
	return page, err
}

func nonNil[T any](lists ...[]*T) []*T {
	return slices.DeleteFunc(slices.Concat(lists...), func(one *T) bool { return one == nil })
}

func checkIndex(proof chainProof, q chainQuery, state Snapshot) error {
	if q.head != nil {
		if proof.index != nil || len(proof.heads) > 0 {
			return fail("query-mismatch", "a pinned page has an index or heads")
		}
		return nil
	}
	keys := make([]Digest, len(q.chains))
	for i, chain := range q.chains {
		keys[i] = chain.in(q.tenant).key()
	}
	versions, ok := lookUp(proof.index, keys, state.IndexDigest)
	isHead := func(key Digest, head *logEntry) bool {
		version, has := versions[key]
		return has == (head != nil) && (!has || head.version == version)
	}
	if !ok || !slices.EqualFunc(keys, proof.heads, isHead) {
		return fail("index-mismatch", "the label index does not prove the heads of the requested chains")
	}
	return nil
}

func broken(format string, arguments ...any) error {
	return fail("chain-broken", "the chain is broken: "+format, arguments...)
}

// pointsOf locates opened entries in a chain. A nil entry yields a nil point.
func pointsOf(chain chainID, entries ...*logEntry) ([]*point, error) {
	points := make([]*point, len(entries))
	for i, e := range entries {
		if e == nil {
			continue
		}
		if e.header == nil {
			return nil, e.headerMissing()
		}
		at := e.header.linkOf(chain.label)
		if at < 0 || e.Kind != chain.kind || e.header.tenant != chain.tenant {
			return nil, broken("version %d does not belong to it", e.version)
		}
		link := e.header.links[at]
		if link.position > 0 && (link.previous >= e.version || link.position > link.previous+1) {
			return nil, broken("version %d has an impossible link", e.version)
		}
		points[i] = &point{e.version, e.Time, link.position, link.previous}
	}
	return points, nil
}

// checkPositions verifies that the page has no gaps, and sets bounds, count and next.
func (page *chainPage) checkPositions(proof chainProof, q chainQuery, read int) error {
	points, err := pointsOf(q.chains[read].in(q.tenant), slices.Concat(proof.bounds, proof.events)...)
	if err != nil {
		return err
	}
	if proof.bounds != nil {
		page.bounds, points = bounds{points[0], points[1], points[2], points[3]}, points[4:]
	}
	b, head := page.bounds, page.heads[read]
	if err := checkLinks(nonNil(points, []*point{b.before, b.first, b.last, b.after, q.reached, head}), head); err != nil {
		return err
	}
	if page.count, err = checkBounds(b, q.interval, head); err != nil {
		return err
	}
	start, step, available := q.span(b)
	count, due := int64(len(points)), min(q.limit, available)
	if count > due || count == 0 && due > 0 {
		return broken("the page has %d events, but %d are due", count, due)
	}
	for i, one := range points {
		if position := start + int64(i)*step; one.position != position {
			return broken("the event at position %d is missing", position)
		}
	}
	if count > 0 && count < available {
		page.next = q.pinned(page, read)
		page.next.bounds, page.next.reached = b, points[count-1]
	}
	return nil
}

// checkLinks verifies that the points fit one chain that ends at head. Afterwards positions,
// versions and times have the same order, and consecutive positions are linked.
func checkLinks(points []*point, head *point) error {
	slices.SortFunc(points, func(a, b *point) int { return cmp.Compare(a.version, b.version) })
	for i, later := range points {
		if head == nil || later.version > head.version {
			return broken("version %d follows its head", later.version)
		}
		if i == 0 || points[i-1].version == later.version {
			continue
		}
		earlier := points[i-1]
		between, gap := later.position-earlier.position-1, later.previous-earlier.version
		if between < 0 || gap < between || between == 0 && gap != 0 || later.time < earlier.time {
			return broken("version %d does not follow version %d", later.version, earlier.version)
		}
	}
	return nil
}

// checkBounds returns the number of events in the interval: all between before and after.
func checkBounds(b bounds, within interval, head *point) (int64, error) {
	if b.before != nil && !within.startsAfter(b.before) || b.after != nil && !within.endsBefore(b.after) {
		return 0, broken("a neighbour is not outside the interval")
	}
	start, end := b.before.length(), head.length()
	if b.after != nil {
		end = b.after.position
	}
	if start == end && b.first == nil && b.last == nil {
		return 0, nil
	}
	if start >= end || b.first.length() != start+1 || b.last.length() != end {
		return 0, broken("its bounds do not cover the interval")
	}
	if within.startsAfter(b.first) || within.endsBefore(b.last) {
		return 0, broken("its bounds exceed the interval")
	}
	return end - start, nil
}

// accountMatches returns the events whose headers have a label of every clause.
func accountMatches(proof chainProof, q chainQuery, state Snapshot, clock clock) (matches []LoggedEvent, err error) {
	erasures, err := checkErasures(proof.erasures, state)
	if err != nil {
		return nil, err
	}
	clauses := make([][]id, len(q.match))
	for i, labels := range q.match {
		for _, label := range labels {
			clauses[i] = append(clauses[i], q.tenant.labelDigest(label))
		}
	}
	for _, entry := range proof.events {
		event, err := entry.account(erasures, q.payloads, clock)
		if err != nil {
			return nil, err
		}
		has := func(label id) bool { return entry.header.linkOf(label) > 0 }
		misses := func(clause []id) bool { return !slices.ContainsFunc(clause, has) }
		if !slices.ContainsFunc(clauses, misses) {
			matches = append(matches, event)
		}
	}
	return matches, nil
}
