package qed

import (
	"slices"
	"strings"
)

// queryRun evaluates an AND of ORs in one snapshot, for both live queries and saved proofs. The first
// page proves all heads. The chains of the smallest clause are then merged, and the proven headers
// decide the other clauses. Page order and sizes are part of the format (docs/reference/spec.md, section 9).
type queryRun struct {
	clauses         [][]string
	first           chainQuery
	hasAlternatives bool
	// limit is the caller's: 0 only counts. A count of several chains scans beyond it.
	limit, matchesMax, matches int64
	readers                    []*chainReader
	found                      LabelResult
	// isCut reports whether a chain has events outside the interval.
	isCut bool
}

type chainReader struct {
	buffered []LoggedEvent
	next     *chainQuery
}

func (r *chainReader) needsPage() bool { return len(r.buffered) == 0 && r.next != nil }

const firstPageMax = 100

func newQueryRun(clauses [][]string, options FindOptions, resolve func(Tenant) (keyedTenant, error)) (*queryRun, error) {
	var err error
	q := chainQuery{ascending: options.Order == OrderAsc, payloads: !options.DigestsOnly && !options.CountOnly}
	if q.interval, err = options.interval(); err != nil {
		return nil, err
	}
	if q.chains, err = selectorsOf(clauses); err != nil {
		return nil, err
	}
	if q.chains[0].Kind.hasTenant() {
		if q.tenant, err = resolve(options.Tenant); err != nil {
			return nil, err
		}
	}
	if len(clauses) > 1 {
		q.match = clauses
	}
	run := &queryRun{
		clauses:         clauses,
		first:           q,
		hasAlternatives: len(q.chains) > max(len(clauses), 1),
		limit:           numberMax,
		matchesMax:      numberMax,
		readers:         []*chainReader{{next: &q}},
		found:           LabelResult{Proven: InclusiveRange{q.from, q.to}, Count: -1},
	}
	if len(ruleNames(clauses)) > 0 {
		run.found.notChecked = []CaveatCode{CaveatUnlabelledEvents}
	}
	if options.CountOnly {
		run.limit = 0
	} else if options.Limit > 0 {
		run.limit = min(int64(options.Limit), numberMax)
	}
	if run.limit > 0 || len(q.chains) == 1 {
		run.matchesMax = run.limit
	}
	return run, nil
}

func selectorsOf(clauses [][]string) ([]selector, error) {
	labels := slices.Concat(clauses...)
	if len(labels) > chainsMax || slices.ContainsFunc(clauses, func(one []string) bool { return len(one) == 0 }) {
		return nil, fail("bad-request", "a query needs non-empty clauses with at most %d labels in total", chainsMax)
	}
	chains := make([]selector, max(len(labels), 1))
	for i, label := range labels {
		if chains[i].Kind = systemChains[label]; chains[i].Kind == KindClient {
			// A misspelled system label would verify as an empty chain.
			if strings.HasPrefix(label, "qed:") && label != "qed:unparsed" && !strings.HasPrefix(label, "qed:unindexed:") {
				return nil, fail("option-malformed", "unknown system label %q", label)
			}
			chains[i].Label = label
		} else if len(labels) > 1 {
			return nil, fail("bad-request", "%s cannot be combined with other labels", label)
		}
	}
	return chains, validateLabels(labels)
}

// complete fetches pages until the result is proven. See Client.FindByLabel for withheld payloads.
func (run *queryRun) complete(fetch func(chainQuery) (*chainPage, error)) (*LabelResult, error) {
	for at := 0; at >= 0; at = slices.IndexFunc(run.readers, (*chainReader).needsPage) {
		reader := run.readers[at]
		q := *reader.next
		if q.head != nil && run.matches == run.matchesMax {
			break
		}
		q.limit = run.pageLimit(q)
		page, err := fetch(q)
		if err != nil {
			return nil, err
		}
		run.narrow(page)
		reader.buffered, reader.next = page.matches, page.next
		if run.hasAlternatives && q.head == nil {
			run.readSmallestClause(page)
		}
		run.merge()
	}
	return run.result()
}

func (run *queryRun) pageLimit(q chainQuery) int64 {
	size := int64(firstPageMax)
	if q.head != nil {
		size = int64((entriesMax + len(run.readers) - 1) / len(run.readers))
	} else if run.hasAlternatives {
		return 0
	}
	if q.match != nil {
		return size
	}
	return min(size, run.matchesMax-run.matches)
}

func (run *queryRun) narrow(page *chainPage) {
	found := &run.found
	found.Proven.To = min(found.Proven.To, page.version)
	run.isCut = run.isCut || page.bounds.before != nil || page.bounds.after != nil
	if before := page.bounds.before; before != nil {
		found.Proven.From = max(found.Proven.From, before.version+1)
	}
	if after := page.bounds.after; after != nil {
		found.Proven.To = min(found.Proven.To, after.version-1)
	}
	if len(run.first.chains) == 1 {
		found.Count = page.count
	}
}

func (run *queryRun) readSmallestClause(page *chainPage) {
	index, smallest := 0, int64(-1)
	for _, clause := range run.clauses {
		var readers []*chainReader
		var size int64
		for range clause {
			if head := page.heads[index]; head != nil {
				readers = append(readers, &chainReader{next: run.first.pinned(page, index)})
				size += head.length()
			}
			index++
		}
		if smallest < 0 || size < smallest {
			run.readers, smallest = readers, size
		}
	}
}

func (run *queryRun) merge() {
	for run.matches < run.matchesMax && !slices.ContainsFunc(run.readers, (*chainReader).needsPage) {
		var next *LoggedEvent
		for _, r := range run.readers {
			if len(r.buffered) > 0 && (next == nil || (r.buffered[0].Version < next.Version) == run.first.ascending) {
				next = &r.buffered[0]
			}
		}
		if next == nil {
			return
		}
		for _, r := range run.readers {
			if len(r.buffered) > 0 && r.buffered[0].Version == next.Version {
				r.buffered = r.buffered[1:]
			}
		}
		if run.matches++; run.limit > 0 {
			run.found.Events = append(run.found.Events, *next)
		}
	}
}

func (run *queryRun) result() (found *LabelResult, err error) {
	found = &run.found
	found.IsTruncated = slices.ContainsFunc(run.readers, func(r *chainReader) bool { return len(r.buffered) > 0 || r.next != nil })
	switch {
	case found.IsTruncated && run.first.ascending:
		found.Proven.To = found.Events[len(found.Events)-1].Version
	case found.IsTruncated:
		found.Proven.From = found.Events[len(found.Events)-1].Version
	case found.Count < 0:
		found.Count = run.matches
	}
	found.payloads, err = countPayloads(found.Events)
	return found, err
}
