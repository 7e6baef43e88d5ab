package qed

import (
	"context"
	"fmt"
	"maps"
	"time"
)

// Searches that a node evaluates. This client has no evaluator, so it verifies only that each
// returned event is in the log and in the requested scope.

// TimeKind names one of the two times of an event.
type TimeKind string

const (
	// TimeEvent is the time that the payload states.
	TimeEvent TimeKind = "event"
	// TimeLog is the time at which the event was logged, which a writer cannot backdate.
	TimeLog TimeKind = "log"
)

// Sort is the sort key of a search.
type Sort string

const (
	// SortVersion sorts by the position in the log.
	SortVersion Sort = "version"
	// SortTime sorts by the time that SearchScope.Time selects.
	SortTime Sort = "time"
)

// SearchScope selects the events to search. All fields are optional, and the bounds are intersected.
type SearchScope struct {
	// Tenant overrides the tenant of the client. A log with tenants requires one, or AllTenants.
	Tenant Tenant
	// AllTenants searches every tenant. A client that has a tenant still searches only that one.
	AllTenants bool
	// Since and Until are inclusive bounds on an event's time.
	Since, Until time.Time
	// Time selects the time for Since, Until and SortTime. The default is TimeEvent.
	Time TimeKind
	// From is the first version.
	From int64
	// To is the last version, inclusive. Nil means the end of the log.
	To *int64
}

// QuickSearchOptions are all optional.
type QuickSearchOptions struct {
	SearchScope
	// Sort is SortVersion by default.
	Sort Sort
	// Order is OrderDesc by default.
	Order Order
	// Limit is the maximum number of events. 0 means no limit.
	Limit int
	// Cursor continues in the same snapshot, from a result with the same query and options.
	Cursor string
}

// Match is an event that is proven to be in the log, and matches according to the node.
type Match struct {
	LoggedEvent
	// EventTime is the time that the payload states, according to the node.
	EventTime time.Time
}

// Unsearched counts the events of the scope that could not be searched, by cause.
type Unsearched struct {
	Erased, Expired int64
	// NotStored events were logged as a digest only.
	NotStored int64
	// Withheld payloads are missing on the node, but neither erased nor expired.
	Withheld int64
	// Undecided payloads are truncated where the query would be decided.
	Undecided int64
}

// NodeNote describes a likely mistake in a query. It can quote events, so escape it for display.
type NodeNote struct {
	Kind, Message string
	// Query is the query to run instead, if there is one.
	Query string
}

// QuickStatus is what a node says about its own answer. It is not proven.
type QuickStatus struct {
	// SnapshotVersion is the last version of the snapshot that was searched.
	SnapshotVersion int64
	// Language is the version of the node's query language.
	Language   int64
	Unsearched Unsearched
	Notes      []NodeNote
	// Incomplete is set if payloads are withheld. See Config.AllowIncomplete.
	Incomplete error

	skipped []CaveatCode
}

// QuickSearchResult has authentic events of the scope. That they match the query, and that no
// others do, is the node's word.
type QuickSearchResult struct {
	Events []Match
	// Cursor is for QuickSearchOptions.Cursor. It is empty if there are no more matches.
	Cursor string
	QuickStatus
}

const (
	notesMax = 64
	// cursorFormat has the snapshot's version, that of the last match, and the node's cursor.
	cursorFormat = "%d_%d_%s"
	// The least and the most time that a node is given for one request.
	searchTimeMin, searchTimeMax = 10 * time.Second, time.Minute
)

// QuickSearch returns the events whose payloads or labels match a query, such as
// `outcome:failure "not authorized"`. It needs no label rule.
//
// It verifies that each event is in the log and in the scope. It does not verify that they match, or
// that no match is missing: for that, use `qed search`.
//
// With the code payload-withheld, it returns both a result and an error.
func (c *Client) QuickSearch(ctx context.Context, query string, options QuickSearchOptions) (*QuickSearchResult, error) {
	if options.Limit < 0 {
		return nil, fail("bad-request", "the limit is negative")
	}
	if err := checkChoice("Sort", options.Sort, SortVersion, SortTime); err != nil {
		return nil, err
	}
	if err := checkChoice("Order", options.Order, OrderAsc, OrderDesc); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	search, err := c.beginSearch(ctx, query, options.SearchScope)
	if err != nil {
		return nil, err
	}
	run := searchRun{nodeSearch: search, options: options, last: -1, seen: map[int64]bool{}}
	if options.Cursor != "" {
		if _, err := fmt.Sscanf(options.Cursor, cursorFormat, &run.at, &run.last, &run.next); err != nil {
			return nil, fail("bad-request", "the cursor is malformed: pass QuickSearchResult.Cursor of the previous page")
		}
	}
	result := &run.result
	for isDone := false; !isDone; isDone = run.next == "" || run.pageLimit() == 0 {
		if err := run.readPage(ctx); err != nil {
			return nil, err
		}
	}
	if run.next != "" {
		result.Cursor = fmt.Sprintf(cursorFormat, run.at, run.last, run.next)
	}
	result.skipped = skippedChecks(c.trust, c.maxAge)
	result.Incomplete = result.Unsearched.incomplete(c.clock)
	return result, requireComplete(result.Incomplete, c.allowIncomplete)
}

// nodeSearch is a query with its resolved scope.
type nodeSearch struct {
	client *Client
	query  string
	interval
	byLogTime bool
	// tenant is nil for all tenants.
	tenant *keyedTenant
	// at is the version of the snapshot.
	at int64
}

// beginSearch pins the latest snapshot, and thereby applies the maximum age.
func (c *Client) beginSearch(ctx context.Context, query string, scope SearchScope) (s nodeSearch, err error) {
	s = nodeSearch{client: c, query: query, byLogTime: scope.Time == TimeLog}
	if err := checkChoice("Time", scope.Time, TimeEvent, TimeLog); err != nil {
		return s, err
	}
	bounds := FindOptions{From: scope.From, To: scope.To, LoggedSince: scope.Since, LoggedUntil: scope.Until}
	if s.interval, err = bounds.interval(); err != nil {
		return s, err
	}
	if scope.AllTenants && !scope.Tenant.isZero() {
		return s, fail("bad-request", "specify Tenant or AllTenants, not both")
	}
	if tenant := scope.Tenant.or(c.tenant); !scope.AllTenants || !tenant.isZero() {
		keyed, withoutTenants, err := c.resolveForRead(ctx, tenant, "SearchScope.Tenant")
		if err != nil {
			return s, err
		}
		s.tenant = &keyed
		if withoutTenants != nil {
			s.at = withoutTenants.Snapshot.Version
			return s, nil
		}
	}
	latest, err := c.Snapshot(ctx)
	if err == nil {
		s.at = latest.Snapshot.Version
	}
	return s, err
}

// ask sends the query in the body, so that no proxy logs it. Nil parameters are omitted.
func (s nodeSearch) ask(ctx context.Context, path string, parameters map[string]any) (any, error) {
	// The other half is for failing over.
	wait := min(max(timeLeft(ctx)/2, searchTimeMin), searchTimeMax)
	body := map[string]any{
		"q": s.query, "at": s.at, "timeoutMs": wait.Milliseconds(),
		"from": unless(s.from, 0), "to": unless(s.to, numberMax),
		"since": unless(s.since, 0), "until": unless(s.until, numberMax),
	}
	if s.tenant != nil {
		body["tenant"] = s.tenant.name
	}
	if s.byLogTime {
		body["time"] = "log"
	}
	maps.Copy(body, parameters)
	maps.DeleteFunc(body, func(_ string, value any) bool { return value == nil })
	request := post(path, body)
	request.wait = wait
	return s.client.caller.call(ctx, request)
}

// searchRun collects the pages of a search.
type searchRun struct {
	nodeSearch
	options QuickSearchOptions
	result  QuickSearchResult
	// next is the node's cursor. It is empty before the first page and after the last.
	next string
	// last is the version of the last match, or -1.
	last int64
	seen map[int64]bool
}

func (run *searchRun) pageLimit() int {
	if run.options.Limit == 0 {
		return entriesMax
	}
	return min(entriesMax, run.options.Limit-len(run.result.Events))
}

func (run *searchRun) readPage(ctx context.Context) error {
	parameters := map[string]any{"limit": run.pageLimit(), "cursor": unless(run.next, ""), "proofs": true, "encoding": "compact"}
	if run.options.Sort == SortTime {
		parameters["sort"] = "time"
	}
	if run.options.Order == OrderAsc {
		parameters["order"] = "asc"
	}
	response, err := run.ask(ctx, "/search", parameters)
	if err != nil {
		return err
	}
	r := reader{}
	page := r.searchPage(response)
	if r.err != nil {
		return r.err
	}
	if err := run.client.accept(ctx, page.signed, -1, nil); err != nil {
		return err
	}
	isPinned := page.signed.Snapshot.Version == run.at && page.report.SnapshotVersion == run.at
	if !isPinned || len(page.entries) > run.pageLimit() || page.next != "" && page.next == run.next {
		return fail("query-mismatch", "the node returned a page of another request")
	}
	if err := checkEntries(page.entries, page.history, page.signed.Snapshot); err != nil {
		return err
	}
	run.result.add(page.report, run.options.Sort == SortTime)
	for i, entry := range page.entries {
		if err := run.collect(entry, page.eventTimes[i]); err != nil {
			return err
		}
	}
	run.next = page.next
	return nil
}

// collect takes an entry whose inclusion is proven.
func (run *searchRun) collect(entry *logEntry, eventTime time.Time) error {
	event, err := entry.account(nil, true, run.client.clock)
	if err == nil {
		err = run.checkScope(entry)
	}
	if err != nil {
		return err
	}
	// The order of event times cannot be checked without reading the payloads.
	isByEventTime := run.options.Sort == SortTime && !run.byLogTime
	isOrdered := isByEventTime || run.last < 0 || (event.Version > run.last) == (run.options.Order == OrderAsc)
	if !isOrdered || event.Version == run.last || run.seen[event.Version] {
		return fail("query-mismatch", "the node returned version %d twice or out of order", event.Version)
	}
	run.last, run.seen[event.Version] = event.Version, true
	if event.Payload == nil {
		run.result.Unsearched.Withheld++
	} else {
		run.result.Events = append(run.result.Events, Match{event, eventTime})
	}
	return nil
}

func (s nodeSearch) checkScope(e *logEntry) error {
	// An event states no time after its log time, so since bounds both.
	isInside := e.Kind == KindClient && s.from <= e.version && e.version <= s.to &&
		s.since <= e.Time && (!s.byLogTime || e.Time <= s.until)
	if s.tenant != nil {
		if e.tenant.name == s.tenant.name && e.tenant.id != s.tenant.id {
			return fail("tenant-unproven", "the events of tenant %q have another tenant key than the client", s.tenant.name)
		}
		chain := selector{Label: s.client.tokenLabel}.in(*s.tenant)
		isInside = isInside && e.header.tenant == chain.tenant && e.header.linkOf(chain.label) >= 0
	}
	if !isInside {
		return fail("query-mismatch", "the node returned version %d, which is outside the scope of the search", e.version)
	}
	return nil
}

// add merges the report of a page. Pages by version are disjoint, but each page by time covers the
// whole scope.
func (s *QuickStatus) add(page QuickStatus, overlaps bool) {
	merge := func(a, b int64) int64 {
		if overlaps {
			return max(a, b)
		}
		return min(a+b, numberMax)
	}
	a, b := s.Unsearched, page.Unsearched
	if s.Notes == nil {
		*s = page
	}
	s.Unsearched = Unsearched{
		merge(a.Erased, b.Erased), merge(a.Expired, b.Expired), merge(a.NotStored, b.NotStored),
		merge(a.Withheld, b.Withheld), merge(a.Undecided, b.Undecided),
	}
}

func (u Unsearched) incomplete(clock clock) error {
	if u.Withheld > 0 {
		return fail("payload-withheld", "payloads are missing on the node, but neither erased nor expired: %d", u.Withheld)
	}
	if u.Expired > 0 && !clock.asOf.IsZero() {
		return fail("result-incomplete", "payloads may have expired after PayloadsAsOf: %d", u.Expired)
	}
	return nil
}

// searchPage is well-formed, but not verified.
type searchPage struct {
	report     QuickStatus
	entries    []*logEntry
	eventTimes []time.Time
	history    []Digest
	signed     SignedSnapshot
	next       string
}

func (r *reader) searchPage(value any) searchPage {
	object, report := r.searchResponse(value, "events", "next", "proof")
	proof, signed := r.response(object["proof"], listFields)
	page := searchPage{
		report:  report,
		entries: r.pageEvents(proof["entries"]),
		history: listOf(r, proof["history"], entriesMax*64, r.digest),
		signed:  signed,
		next:    r.optionalText(object["next"]),
		// Everything else about a match is taken from the proof.
		eventTimes: listOf(r, object["events"], entriesMax, func(value any) time.Time {
			event, _ := value.(map[string]any)
			return r.eventTime(event["eventTime"])
		}),
	}
	if len(page.eventTimes) != len(page.entries) {
		r.malformed("the proof has other events than the page")
	}
	return page
}

// searchResponse reads an object with these fields and those that both routes return.
func (r *reader) searchResponse(value any, names ...string) (map[string]any, QuickStatus) {
	object := r.fields(value, append(names, "at", "language", "unsearched", "notes")...)
	counts := r.fields(object["unsearched"], "erased", "expired", "notStored", "withheld", "undecided")
	count := func(cause string) int64 { return r.number(counts[cause]) }
	return object, QuickStatus{
		SnapshotVersion: r.number(object["at"]),
		Language:        r.number(object["language"]),
		Unsearched:      Unsearched{count("erased"), count("expired"), count("notStored"), count("withheld"), count("undecided")},
		Notes: listOf(r, object["notes"], notesMax, func(value any) NodeNote {
			note := r.fields(value, "kind", "message", "query")
			return NodeNote{r.text(note["kind"]), r.text(note["message"]), r.optionalText(note["query"])}
		}),
	}
}
