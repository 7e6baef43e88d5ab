package qed

import (
	"context"
	"time"
)

// Order is the direction in which events are returned.
type Order string

const (
	// OrderDesc returns the newest event first.
	OrderDesc Order = "desc"
	// OrderAsc returns the oldest event first.
	OrderAsc Order = "asc"
)

// checkChoice rejects a misspelled option, which would otherwise select the default.
func checkChoice[T ~string](name string, value, one, other T) error {
	if value != "" && value != one && value != other {
		return fail("bad-request", "%s must be %q or %q, not %q", name, one, other, value)
	}
	return nil
}

// FindOptions are all optional. The bounds are intersected.
type FindOptions struct {
	// From is the first version.
	From int64
	// To is the last version, inclusive. Nil means the end of the log.
	To *int64
	// LoggedSince and LoggedUntil are inclusive bounds on the log time, in whole milliseconds. They
	// ignore the time that an event states.
	LoggedSince, LoggedUntil time.Time
	// Order is OrderDesc by default.
	Order Order
	// Limit is the maximum number of events. 0 means no limit: to only count, set CountOnly.
	Limit int
	// CountOnly proves LabelResult.Count without returning events.
	CountOnly bool
	// DigestsOnly does not request payloads.
	DigestsOnly bool
	// Tenant overrides the tenant of the client. On a log with tenants, one of them must be set.
	Tenant Tenant
	// KeepProof keeps the proof for LabelResult.Save. It excludes DigestsOnly.
	KeepProof bool
}

func (o FindOptions) interval() (interval, error) {
	i := interval{from: o.From, to: numberMax, until: numberMax}
	if o.To != nil {
		i.to = min(*o.To, numberMax)
	}
	if !o.LoggedSince.IsZero() {
		i.since = o.LoggedSince.UnixMilli()
	}
	if !o.LoggedUntil.IsZero() {
		i.until = min(o.LoggedUntil.UnixMilli(), numberMax)
	}
	if min(i.from, i.to, i.since, i.until, int64(o.Limit)) < 0 {
		return i, fail("bad-request", "a version or limit is negative, or a time is before 1970")
	}
	if i.from > i.to || i.since > i.until {
		return i, fail("range-reversed", "the interval ends before it starts")
	}
	return i, checkChoice("Order", o.Order, OrderAsc, OrderDesc)
}

// InclusiveRange is a range of versions, including both ends. It is empty if From exceeds To.
type InclusiveRange struct{ From, To int64 }

// LabelResult is the verified result of a label query. It says nothing about the payloads of events
// without the labels.
type LabelResult struct {
	Events []LoggedEvent
	// Proven is the range of versions in which no other event carries the labels.
	Proven InclusiveRange
	// IsTruncated reports whether Limit ended the query early. To continue, set To to
	// Proven.From - 1, or in ascending order set From to Proven.To + 1.
	IsTruncated bool
	// Count is the number of matches in the requested interval, regardless of Limit. It is -1 for a
	// truncated query of several labels.
	Count int64
	// Notes explains an empty result of a Client. It has a sentence for each name, as in name:value,
	// without a label rule. Payloads can then have that value although no event carries the label.
	Notes []string
	// Incomplete is why the result is only partly verified, or nil. See Config.AllowIncomplete.
	Incomplete     error
	SignedSnapshot SignedSnapshot

	notChecked []CaveatCode
	payloads   map[PayloadStatus]int
	proof      []byte
	skipped    []CaveatCode
}

// Save returns the proof as a document for [Verifier] or `qed verify`. It requires KeepProof.
func (r LabelResult) Save(context.Context) ([]byte, error) {
	if r.proof == nil {
		return nil, withHint(fail("bad-request", "cannot save a proof that was not kept"), "Set FindOptions.KeepProof.")
	}
	return r.proof, nil
}

// FindByLabel returns the events with a label, or for qed:<type> the system events of that type, and
// verifies that none in the log's index is omitted. It covers labels only: an event that was logged
// before a rule, or that the rule could not index, lacks the derived label. A verified result for
// targets.id:inv_7 can thus lack an event with that target among more than 16. To search payloads,
// use [Client.QuickSearch].
//
// With the code payload-withheld, it returns both a result and an error: the events are proven, but
// some have the status PayloadWithheld.
func (c *Client) FindByLabel(ctx context.Context, label string, options FindOptions) (*LabelResult, error) {
	return c.FindByLabels(ctx, [][]string{{label}}, options)
}

// FindByLabels is like FindByLabel for events with a label of every clause: {{"a", "b"}, {"c"}} means
// (a OR b) AND c. Without clauses it selects all client events of the tenant.
func (c *Client) FindByLabels(ctx context.Context, clauses [][]string, options FindOptions) (*LabelResult, error) {
	if options.KeepProof && options.DigestsOnly {
		return nil, fail("bad-request", "a saved proof requires payloads")
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	options.Tenant = options.Tenant.or(c.tenant)
	bounds, err := options.interval()
	if err != nil {
		return nil, err
	}
	var tenant keyedTenant
	var withoutTenants *SignedSnapshot
	if chains, err := selectorsOf(clauses); err == nil && chains[0].Kind.hasTenant() {
		if tenant, withoutTenants, err = c.resolveForRead(ctx, options.Tenant, "FindOptions.Tenant"); err != nil {
			return nil, err
		}
	}
	if withoutTenants != nil {
		if options.KeepProof {
			return nil, fail("tenant-key-missing", "cannot save a proof: the log has no tenants yet")
		}
		to := min(bounds.to, withoutTenants.Snapshot.Version)
		return &LabelResult{Proven: InclusiveRange{bounds.from, to}, SignedSnapshot: *withoutTenants, skipped: skippedChecks(c.trust, c.maxAge)}, nil
	}
	found, withheld := c.queryLabels(ctx, clauses, options)
	if found == nil {
		return nil, withheld
	}
	if found.Count == 0 {
		if isConfirmed, err := c.isConfirmed(ctx, tenant); err != nil {
			return nil, err
		} else if !isConfirmed {
			found.notChecked = append(found.notChecked, CaveatTenantKey)
		}
		found.Notes, withheld = c.explainEmpty(ctx, clauses, options.Tenant)
		if withheld != nil && CodeOf(withheld) != "payload-withheld" {
			return nil, withheld
		}
	}
	found.skipped = skippedChecks(c.trust, c.maxAge)
	found.Incomplete = withheld
	return found, requireComplete(found.Incomplete, c.allowIncomplete)
}

// queryLabels does not default to the tenant of the client.
func (c *Client) queryLabels(ctx context.Context, clauses [][]string, options FindOptions) (*LabelResult, error) {
	run, err := newQueryRun(clauses, options, func(tenant Tenant) (keyedTenant, error) {
		return c.resolveTenant(ctx, tenant)
	})
	if err != nil {
		return nil, err
	}
	var pinned *SignedSnapshot
	var pages []savedResponse
	found, incomplete := run.complete(func(q chainQuery) (*chainPage, error) {
		var proof chainProof
		query := q.request()
		response, signed, err := c.fetchProof(ctx, query, pinned, chainFields, func(r *reader, object map[string]any) {
			proof = r.chain(object)
		})
		if err == nil {
			err = c.acceptErasures(ctx, proof.erasures)
		}
		if err != nil {
			return nil, err
		}
		pinned = &signed
		if options.KeepProof {
			page := savedResponse{Response: response}
			if proof.erasures != nil {
				page.further = &proof.erasures.signed.Snapshot
			}
			pages = append(pages, page)
		}
		return checkChain(proof, q, signed.Snapshot, c.clock)
	})
	if found == nil {
		return nil, incomplete
	}
	found.SignedSnapshot = *pinned
	if options.KeepProof {
		query := run.first.scope()
		query["labels"] = append([][]string{}, clauses...)
		query["tenant"], query["limit"] = run.first.tenant, unless(run.limit, numberMax)
		if found.proof, err = c.savedProof(ctx, "label", query, *pinned, pages...); err != nil {
			return nil, err
		}
	}
	return found, incomplete
}

// acceptErasures rejects erasures that exist only on a fork.
func (c *Client) acceptErasures(ctx context.Context, proof *erasuresProof) error {
	if proof == nil {
		return nil
	}
	return c.accept(ctx, proof.signed, -1, nil)
}
