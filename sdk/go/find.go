package qed

import (
	"context"
	"time"
)

// FindOptions are all optional. The bounds are intersected.
type FindOptions struct {
	// From excludes events before this version.
	From int64
	// Before excludes events from this version on, unless it is 0.
	Before int64
	// LoggedSince and LoggedUntil are inclusive bounds on the log time, in whole milliseconds. They
	// ignore the time that an event states.
	LoggedSince, LoggedUntil time.Time
	// Ascending returns the oldest event first. The default is the newest first.
	Ascending bool
	// Limit is the maximum number of events. 0 means no limit.
	Limit int
	// CountOnly proves LabelResult.Count without returning events.
	CountOnly bool
	// DigestsOnly does not request payloads.
	DigestsOnly bool
	// Tenant overrides the tenant of the client. On a log with tenants, one of them must be set.
	Tenant Tenant
	// KeepProof sets LabelResult.Proof. It excludes DigestsOnly.
	KeepProof bool
}

func (o FindOptions) interval() (interval, error) {
	i := interval{from: o.From, to: numberMax, until: numberMax}
	if o.Before != 0 {
		i.to = min(o.Before-1, numberMax)
	}
	if !o.LoggedSince.IsZero() {
		i.since = o.LoggedSince.UnixMilli()
	}
	if !o.LoggedUntil.IsZero() {
		i.until = min(o.LoggedUntil.UnixMilli(), numberMax)
	}
	if min(i.from, o.Before, i.since, i.until, int64(o.Limit)) < 0 {
		return i, fail("bad-request", "a version or limit is negative, or a time is before 1970")
	}
	if i.from > i.to || i.since > i.until {
		return i, fail("range-reversed", "the interval ends before it starts")
	}
	return i, nil
}

// LabelResult is the verified result of a query. It has all events that carry the labels in the versions
// From to To, and says nothing about the payloads of other events.
type LabelResult struct {
	Events   []LoggedEvent
	From, To int64
	// Truncated reports whether Limit ended the query early. Continue with Before: found.From, or in
	// ascending order with From: found.To + 1.
	Truncated bool
	// Count is the number of matches in the requested interval, regardless of Limit. It is -1 for a
	// truncated query of several labels.
	Count int64
	// Notes explains an empty result of a Client. It has a sentence for each name, as in name:value,
	// without a label rule. Payloads can then have that value although no event carries the label.
	Notes []string
	// NotChecked has "tenant key" if the result is empty, and no event confirms Tenant.Key or that of a
	// bound credential yet. That is no proof: a wrong tenant key would also find nothing. For a label
	// name:value, it says that matching events can lack the label: see [Client.FindByLabel].
	NotChecked []string
	// ReliesOnIndex is IndexCompleteness: a log that links past an event hides it from Events and Count.
	ReliesOnIndex IndexClaim
	// Incomplete is why the result is only partly verified, or nil. See Config.AllowIncomplete.
	Incomplete error
	// Payloads counts Events by status.
	Payloads       map[PayloadStatus]int
	SignedSnapshot SignedSnapshot
	// Proof is a document for [Verifier] or `qed verify`. It requires KeepProof.
	Proof []byte
}

// FindByLabel returns the events with a label, or for qed:<type> the system events of that type, and
// verifies that none in the log's index is omitted. It covers labels only: an event that was logged
// before a rule, or that the rule could not index, lacks the derived label. A verified result for
// targets.id:inv_7 can thus lack an event with that target among more than 16. To search payloads, use Search.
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
		return &LabelResult{From: bounds.from, To: to, ReliesOnIndex: IndexCompleteness, SignedSnapshot: *withoutTenants}, nil
	}
	found, withheld := c.queryLabels(ctx, clauses, options)
	if found == nil {
		return nil, withheld
	}
	if found.Count == 0 {
		if isConfirmed, err := c.isConfirmed(ctx, tenant); err != nil {
			return nil, err
		} else if !isConfirmed {
			found.NotChecked = append(found.NotChecked, tenantKeyNotChecked)
		}
		found.Notes, withheld = c.explainEmpty(ctx, clauses, options.Tenant)
		if withheld != nil && CodeOf(withheld) != "payload-withheld" {
			return nil, withheld
		}
	}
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
		if found.Proof, err = c.savedProof(ctx, "label", query, *pinned, pages...); err != nil {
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

// List returns the events of all tenants and kinds in the versions from to to, inclusive, as far as
// they exist. See FindByLabel for withheld payloads.
func (c *Client) List(ctx context.Context, from, to int64) ([]LoggedEvent, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return c.list(ctx, from, to, false)
}

func (c *Client) list(ctx context.Context, from, to int64, fresh bool) ([]LoggedEvent, error) {
	if to = min(to, numberMax); from < 0 || from > to {
		return nil, fail("bad-request", "%d to %d is not a range of versions", from, to)
	}
	var events []LoggedEvent
	var pinned *SignedSnapshot
	for from <= to {
		limit := min(to-from+1, entriesMax)
		query := get("/events?from=" + decimal(from) + "&limit=" + decimal(limit) + "&detail=payloads&encoding=compact")
		query.fresh = fresh
		if pinned != nil {
			query.path += "&at=" + decimal(pinned.Snapshot.Version)
		}
		var proof entriesProof
		_, signed, err := c.fetchProof(ctx, query, pinned, listFields, func(r *reader, object map[string]any) {
			proof = r.list(object)
		})
		if err == nil {
			err = c.acceptErasures(ctx, proof.erasures)
		}
		if err != nil {
			return nil, err
		}
		page, err := accountList(proof, from, int(limit), signed.Snapshot, c.clock)
		if err != nil {
			return nil, err
		}
		events, pinned = append(events, page...), &signed
		from, to = from+int64(len(page)), min(to, signed.Snapshot.Version)
	}
	_, err := countPayloads(events)
	return events, requireComplete(err, c.allowIncomplete)
}

// Event returns the event at a version. See FindByLabel for withheld payloads.
func (c *Client) Event(ctx context.Context, version int64) (*LoggedEvent, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	events, err := c.list(ctx, version, version, false)
	if len(events) == 0 && err == nil {
		// The node may only lag behind.
		events, err = c.list(ctx, version, version, true)
	}
	if len(events) > 0 {
		return &events[0], err
	}
	if err == nil {
		err = fail("version-unknown", "the log has no version %d", version)
	}
	return nil, err
}

func accountList(proof entriesProof, from int64, limit int, state Snapshot, clock clock) ([]LoggedEvent, error) {
	if err := checkList(proof, from, limit, state); err != nil {
		return nil, err
	}
	erasures, err := checkErasures(proof.erasures, state)
	if err != nil {
		return nil, err
	}
	events := make([]LoggedEvent, len(proof.entries))
	for i, entry := range proof.entries {
		// Lists never include the tenant secret.
		if events[i], err = entry.account(erasures, entry.Kind != KindTenantSecret, clock); err != nil {
			return nil, err
		}
	}
	return events, nil
}
