package qed

import "context"

// ListOptions are all optional.
type ListOptions struct {
	// From is the first version.
	From int64
	// To is the last version, inclusive. Nil means the end of the log.
	To *int64
	// Tenant overrides the tenant of the client. A log with tenants requires one, or AllTenants.
	Tenant Tenant
	// AllTenants lists the whole log. A client that has a tenant still lists only that one.
	AllTenants bool
}

// List returns the events in a range of versions, oldest first, and verifies that none is omitted.
// With a tenant, it returns only that tenant's events, and completeness relies on the log's index.
// Otherwise it includes system events. See [Client.FindByLabel] for withheld payloads.
func (c *Client) List(ctx context.Context, options ListOptions) ([]LoggedEvent, error) {
	if options.AllTenants && !options.Tenant.isZero() {
		return nil, fail("bad-request", "specify Tenant or AllTenants, not both")
	}
	query := FindOptions{From: options.From, To: options.To, Order: OrderAsc, Tenant: options.Tenant.or(c.tenant)}
	if !query.Tenant.isZero() {
		found, err := c.FindByLabels(ctx, nil, query)
		if found == nil {
			return nil, err
		}
		return found.Events, err
	}
	bounds, err := query.interval()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	if !options.AllTenants {
		if err := c.requireTenant(ctx, Tenant{}, "ListOptions.Tenant"); err != nil {
			return nil, err
		}
	}
	return c.readRange(ctx, bounds.from, bounds.to, false)
}

// readRange returns the events of all tenants and kinds, as far as they exist.
func (c *Client) readRange(ctx context.Context, from, to int64, fresh bool) ([]LoggedEvent, error) {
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

// Event returns the event at a version. For a client with a tenant, the event of another tenant is
// version-unknown. See [Client.FindByLabel] for withheld payloads.
func (c *Client) Event(ctx context.Context, version int64) (*LoggedEvent, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	events, err := c.List(ctx, ListOptions{From: version, To: &version, AllTenants: true})
	if len(events) == 0 && err == nil {
		if !c.tenant.isZero() {
			return nil, fail("version-unknown", "the tenant has no event at version %d, according to the log's index", version)
		}
		// The node may only lag behind.
		events, err = c.readRange(ctx, version, version, true)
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
