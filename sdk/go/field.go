package qed

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// DateRange is the days First to Last (YYYY-MM-DD in UTC, inclusive) of a date rule. It selects by the
// events' own dates, unlike FindOptions.Since and Until.
type DateRange struct{ Rule, First, Last string }

// labels returns the clause that the range adds to a query.
func (r DateRange) labels() ([]string, error) {
	rule, first, last := r.Rule, r.First, r.Last
	day, firstErr := time.Parse(time.DateOnly, first)
	end, lastErr := time.Parse(time.DateOnly, last)
	if firstErr != nil || lastErr != nil {
		return nil, fail("bad-request", "%q and %q must be days in the form YYYY-MM-DD", first, last)
	}
	if day.After(end) {
		return nil, fail("range-reversed", "%s is after %s", first, last)
	}
	var labels []string
	for !day.After(end) {
		layout, next := time.DateOnly, day.AddDate(0, 0, 1)
		if day.Day() == 1 && !day.AddDate(0, 1, -1).After(end) {
			layout, next = "2006-01", day.AddDate(0, 1, 0)
		}
		if labels, day = append(labels, rule+":"+day.Format(layout)), next; len(labels) > chainsMax {
			return nil, fail("bad-request", "the range of dates needs more than %d labels", chainsMax)
		}
	}
	return labels, nil
}

// Coverage describes how far a query's labels cover the payloads in the requested interval.
type Coverage struct {
	// Fields are the label prefixes that name a rule. Other labels match only where a writer gave them.
	Fields []string
	// Unparsed counts events that were not searched because they are not stored as JSON.
	Unparsed int64
	// Unindexed counts further events that may match, but whose field a rule could not index.
	Unindexed int64
	// Gaps are the reasons for the code field-incomplete.
	Gaps []string
}

var fieldLabel = regexp.MustCompile(`^([\w.-]{1,64}):`)

// fieldNames returns the distinct prefixes that a rule could have.
func fieldNames(labels []string) (names []string) {
	for _, label := range labels {
		if match := fieldLabel.FindStringSubmatch(label); match != nil && match[1] != "qed" && match[1] != "gateway" {
			names = append(names, match[1])
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ruleChange applies to the events after its version.
type ruleChange struct {
	version int64
	Rules   []struct{ Name, Pointer, Type string }
}

func (c ruleChange) named(name string) (set []string) {
	for _, rule := range c.Rules {
		if rule.Name == name {
			set = append(set, rule.Type+" "+rule.Pointer)
		}
	}
	slices.Sort(set)
	return slices.Compact(set)
}

// intervalGap is empty if the same rules of that name apply to the versions first to last.
// With isDate, they must be date rules.
func intervalGap(changes []ruleChange, name string, isDate bool, first, last int64) string {
	var current []string
	start := first
	for _, change := range changes {
		if next := change.named(name); change.version < last && !slices.Equal(next, current) {
			current, start = next, max(first, change.version+1)
		}
	}
	if len(current) == 0 {
		return fmt.Sprintf("no rule %q was in force from version %d to %d", name, start, last)
	}
	if start > first {
		return fmt.Sprintf("rule %q applies only from version %d, so earlier matches may be missing", name, start)
	}
	if isDate && slices.ContainsFunc(current, func(rule string) bool { return !strings.HasPrefix(rule, "date ") }) {
		return fmt.Sprintf("rule %q is not a date rule", name)
	}
	return ""
}

// fieldCheck proves the coverage of a finished query. Its own queries end at that query's snapshot,
// which the client's head guarantees that their snapshots extend.
type fieldCheck struct {
	find  func([][]string, FindOptions) (*Found, error)
	scope FindOptions
	dates []DateRange
	// result is narrowed to the versions for which the rules are checked.
	result *Found
}

func (c *Client) coverage(ctx context.Context, clauses [][]string, o FindOptions, result *Found) (Coverage, error) {
	version := result.SignedSnapshot.Snapshot.Version
	names := fieldNames(slices.Concat(clauses...))
	if len(o.Dates) > 0 && c.isLabelBound {
		return Coverage{Gaps: []string{"a label-bound token cannot check date rules"}}, nil
	}
	if len(o.Dates) == 0 && (len(names) == 0 || c.isLabelBound || o.From > version) {
		return Coverage{}, nil
	}
	check := fieldCheck{
		find:   func(clauses [][]string, o FindOptions) (*Found, error) { return c.queryLabels(ctx, clauses, o) },
		scope:  FindOptions{From: o.From, Before: version + 1, Since: o.Since, Until: o.Until, Tenant: o.Tenant, DigestsOnly: true},
		dates:  o.Dates,
		result: result,
	}
	if o.Before != 0 {
		check.scope.Before = min(o.Before, version+1)
	}
	changes, err := check.changes(o.Tenant, version+1)
	if CodeOf(err) == "payload-withheld" {
		return Coverage{Gaps: []string{"the log withheld its rules"}}, nil
	}
	fields := slices.DeleteFunc(names, func(name string) bool {
		return !slices.ContainsFunc(changes, func(one ruleChange) bool { return len(one.named(name)) > 0 })
	})
	var coverage Coverage
	if err == nil && len(fields) > 0 && o.From <= version {
		coverage, err = check.run(clauses, fields, changes)
	}
	for _, dates := range o.Dates {
		if !slices.Contains(fields, dates.Rule) {
			coverage.Gaps = append(coverage.Gaps, fmt.Sprintf("there is no date rule %q", dates.Rule))
		}
	}
	return coverage, err
}

// changes includes the rules that the tenant inherited before it had its own.
func (f fieldCheck) changes(tenant Tenant, before int64) ([]ruleChange, error) {
	found, err := f.find([][]string{{"qed:rules"}}, FindOptions{Tenant: tenant, Before: before, Ascending: true})
	if err != nil {
		return nil, err
	}
	own := make([]ruleChange, len(found.Events))
	for i, event := range found.Events {
		if json.Unmarshal(event.Data, &own[i]) != nil || own[i].Rules == nil {
			return nil, fail("log-invalid", "the rules of version %d are malformed", event.Version)
		}
		own[i].version, before = event.Version, min(before, event.Version)
	}
	if tenant.isDefault() || before == 0 {
		return own, nil
	}
	inherited, err := f.changes(Tenant{}, before)
	return append(inherited, own...), err
}

func (f fieldCheck) run(clauses [][]string, fields []string, changes []ruleChange) (c Coverage, err error) {
	c.Fields = fields
	var ends []int64
	for _, ascending := range []bool{true, false} {
		options := f.scope
		options.Ascending, options.Limit = ascending, 1
		found, err := f.find(nil, options)
		if err != nil {
			return c, err
		}
		if ascending || !found.Truncated {
			f.result.From = max(f.result.From, found.From)
		}
		if !ascending || !found.Truncated {
			f.result.To = min(f.result.To, found.To)
		}
		if len(found.Events) == 0 {
			return c, nil
		}
		ends = append(ends, found.Events[0].Version)
	}
	for _, name := range fields {
		isDate := slices.ContainsFunc(f.dates, func(dates DateRange) bool { return dates.Rule == name })
		if gap := intervalGap(changes, name, isDate, ends[0], ends[1]); gap != "" {
			c.Gaps = append(c.Gaps, gap)
		}
	}
	if c.Unparsed, err = f.count([]string{"qed:unparsed"}); err != nil {
		return c, err
	}
	if c.Unindexed, err = f.undecided(clauses, fields); c.Unindexed != 0 {
		c.Gaps = append(c.Gaps, fmt.Sprintf("unindexed events that may match: %d", c.Unindexed))
	}
	return c, err
}

func (f fieldCheck) count(clauses ...[]string) (int64, error) {
	f.scope.CountOnly = true
	found, err := f.find(clauses, f.scope)
	if err != nil {
		return 0, err
	}
	return found.Count, nil
}

// undecided counts the unindexed events that their labels neither select nor exclude. If that takes
// too many labels, it counts all unindexed events.
func (f fieldCheck) undecided(clauses [][]string, fields []string) (int64, error) {
	unindexed := unindexedLabels(fields)
	wider := [][]string{unindexed}
	for _, clause := range clauses {
		wider = append(wider, slices.Concat(clause, unindexedLabels(fieldNames(clause))))
	}
	all, err := f.count(unindexed)
	if err != nil || all == 0 || len(slices.Concat(wider...)) > chainsMax {
		return all, err
	}
	candidates, err := f.count(wider...)
	if err != nil {
		return 0, err
	}
	selected, err := f.count(append([][]string{unindexed}, clauses...)...)
	return candidates - selected, err
}

func unindexedLabels(names []string) (labels []string) {
	for _, name := range names {
		labels = append(labels, "qed:unindexed:"+name)
	}
	return labels
}

func (c Coverage) incomplete() error {
	if len(c.Gaps) == 0 {
		return nil
	}
	return fail("field-incomplete", "%s", strings.Join(c.Gaps, "; "))
}
