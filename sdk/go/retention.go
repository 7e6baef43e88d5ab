package qed

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"
)

const (
	// nonceDigits is the number of hex digits of a policy's salt that its request chooses.
	nonceDigits   = 16
	extensionsMax = 16
	changeHint    = "The change may be in effect: check with qed retention show, or set the lifetime again."
)

// RetentionPolicy says how long the log keeps a tenant's payloads.
type RetentionPolicy struct {
	// Lifetime applies to new events. 0 keeps them forever.
	Lifetime time.Duration
	// KeepUntil is the time until which a longer lifetime keeps earlier events, or zero.
	KeepUntil time.Time
}

// LoggedRetention is a verified change of a tenant's retention policy.
type LoggedRetention struct {
	// Version is that of the event that records the change.
	Version int64
	Policy  RetentionPolicy

	skipped []CaveatCode
}

// SetRetention sets how long a tenant's payloads are kept, as when a customer's plan changes. It
// returns once it has verified that the log has the policy, and that no other setting changed with
// it. The zero Tenant selects the tenant of the client.
//
// An API key with the scope application can set a lifetime from the log's default up to 30 years.
// A longer lifetime also keeps the earlier events that have not expired, and a shorter one applies
// only to new events. A lifetime of 0 means forever, and needs the scope admin.
//
// A change that could not be verified is an error, even with Config.AllowIncomplete.
func (c *Client) SetRetention(ctx context.Context, tenant Tenant, lifetime time.Duration) (*LoggedRetention, error) {
	tenant = tenant.or(c.tenant)
	if err := tenant.validate(); err != nil {
		return nil, err
	}
	// A missing name must not change the default of all tenants.
	if tenant.isDefault() {
		return nil, withHint(fail("bad-request", "cannot set the retention policy: the tenant name is empty"),
			"To change the log's default, run qed retention set.")
	}
	if lifetime != 0 && lifetime < time.Millisecond {
		return nil, fail("bad-request", "cannot set the retention policy: the lifetime %s is below a millisecond", lifetime)
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	change := planChange{tenant: tenant, lifetimeMs: lifetime.Milliseconds(), nonce: randomKey()[:nonceDigits]}
	req := post("/retention?nonce="+change.nonce, map[string]any{"tenant": tenant.Name, "lifetimeMs": change.lifetimeMs})
	req.atMostOnce = true
	response, err := c.sendWithOrigin(ctx, req)
	if err != nil {
		return nil, err
	}
	// The response is unsigned, so it only says where to look.
	r := reader{}
	object, _ := response.(map[string]any)
	version := r.number(object["version"])
	if r.err != nil {
		return nil, withHint(fail("server-failed", "unexpected response: the server is not a qed node of this version"), changeHint)
	}
	logged, err := c.confirmPlan(ctx, change, version)
	if err != nil {
		return nil, mayBeInEffect(err)
	}
	policy := RetentionPolicy{Lifetime: time.Duration(logged.lifetimeMs) * time.Millisecond}
	if len(logged.extensions) > 0 {
		policy.KeepUntil = time.UnixMilli(logged.extensions[0].until)
	}
	return &LoggedRetention{version, policy, skippedChecks(c.trust, c.maxAge)}, nil
}

// mayBeInEffect keeps the code and evidence of an error that occurred after the node had answered.
func mayBeInEffect(err error) error {
	known, ok := errors.AsType[*Error](err)
	if !ok {
		return err
	}
	known = known.clone()
	known.Message = "could not verify the change: " + known.Message
	known.Hint = strings.TrimSpace(known.Hint + " " + changeHint)
	return known
}

type planChange struct {
	tenant     Tenant
	lifetimeMs int64
	nonce      string
}

// confirmPlan returns the policy at a version if it is this change, and nothing more. A proxy could
// drop, alter or repeat the request.
func (c *Client) confirmPlan(ctx context.Context, change planChange, version int64) (*loggedPolicy, error) {
	found, err := c.readPolicies(ctx, FindOptions{Tenant: change.tenant, From: version, Order: OrderAsc})
	if err != nil {
		return nil, err
	}
	if len(found) == 0 || found[0].version != version {
		return nil, fail("result-incomplete", "the log does not have this change at version %d", version)
	}
	// An identical earlier change may have been reverted since.
	if !strings.HasPrefix(found[0].salt, change.nonce) {
		return nil, fail("result-incomplete", "event %d precedes this request, or the request was altered", version)
	}
	previous, err := c.policyBefore(ctx, change.tenant, version)
	if err != nil {
		return nil, err
	}
	for _, attempt := range found {
		if !strings.HasPrefix(attempt.salt, change.nonce) {
			continue
		}
		isRequested := attempt.lifetimeMs == change.lifetimeMs && attempt.minimumAgeMs == previous.minimumAgeMs && attempt.hold == previous.hold
		if isRequested && attempt.shortens(previous) {
			// The default's extension has kept nothing for a tenant that began later.
			earlier, err := c.queryLabels(ctx, nil, FindOptions{Tenant: change.tenant, To: &previous.version, CountOnly: true})
			if err != nil {
				return nil, err
			}
			isRequested = earlier.Count == 0
		}
		if !isRequested {
			return nil, fail("result-incomplete", "event %d has other settings than this request", attempt.version)
		}
		previous = attempt
	}
	return &found[0], nil
}

// policyBefore returns the policy that was in effect for a tenant, or the zero policy.
func (c *Client) policyBefore(ctx context.Context, tenant Tenant, version int64) (loggedPolicy, error) {
	if version == 0 {
		return loggedPolicy{}, nil
	}
	found, err := c.readPolicies(ctx, FindOptions{Tenant: tenant, To: new(version - 1), Limit: 1})
	switch {
	case len(found) > 0:
		return found[0], nil
	case err != nil || tenant.isDefault():
		return loggedPolicy{}, err
	}
	inherited, err := c.policyBefore(ctx, DefaultTenant, version)
	// A log-wide hold is never copied into a tenant's own policy.
	inherited.hold = false
	return inherited, err
}

func (c *Client) readPolicies(ctx context.Context, options FindOptions) ([]loggedPolicy, error) {
	found, err := c.queryLabels(ctx, [][]string{{"qed:retention"}}, options)
	if err != nil {
		return nil, err
	}
	policies := make([]loggedPolicy, len(found.Events))
	for i, event := range found.Events {
		if policies[i], err = parsePolicy(event); err != nil {
			return nil, err
		}
	}
	return policies, nil
}

// loggedPolicy is a retention event. See "Retention and erasure" in docs/reference/spec.md.
type loggedPolicy struct {
	version, time            int64
	salt                     string
	lifetimeMs, minimumAgeMs int64
	hold                     bool
	// extensions begin with the one that ends last.
	extensions []extension
}

// An extension keeps the payloads below the version `before` at least until the time `until`.
type extension struct{ before, until int64 }

func parsePolicy(event LoggedEvent) (loggedPolicy, error) {
	value, parseErr := parseJSON(event.Payload)
	canonical, canonicalErr := canonicalJSON(value)
	r := reader{}
	object := r.fields(value, "extensions?", "hold", "keepUntil?", "lifetimeMs", "minimumAgeMs", "salt", "tenant?")
	policy := loggedPolicy{
		version:      event.Version,
		time:         event.Time.UnixMilli(),
		salt:         r.text(object["salt"]),
		lifetimeMs:   r.number(object["lifetimeMs"]),
		minimumAgeMs: r.number(object["minimumAgeMs"]),
		hold:         r.boolean(object["hold"]),
	}
	if listed, has := object["extensions"]; has {
		policy.extensions = r.extensions(listed, event.Version)
	} else if keepUntil, has := object["keepUntil"]; has {
		// Without a list, the extension covers later events too.
		policy.extensions = []extension{{math.MaxInt64, r.number(keepUntil)}}
	}
	if cmp.Or(parseErr, canonicalErr) != nil || r.err != nil || canonical != string(event.Payload) {
		return policy, fail("log-invalid", "the retention event at version %d is malformed", event.Version)
	}
	return policy, nil
}

// extensions reads the list of the policy at a version, which is the default of `before`.
func (r *reader) extensions(value any, version int64) (extensions []extension) {
	items, _ := value.([]any)
	if len(items) == 0 || len(items) > extensionsMax {
		r.malformed("invalid extensions")
	}
	for _, item := range items {
		object := r.fields(item, "before?", "until")
		one := extension{version, r.number(object["until"])}
		if before, has := object["before"]; has {
			one.before = r.number(before)
		}
		extensions = append(extensions, one)
	}
	return extensions
}

// shortens reports whether p ends the extension of some logged event sooner than previous did.
func (p loggedPolicy) shortens(previous loggedPolicy) bool {
	return slices.ContainsFunc(previous.extensions, func(wanted extension) bool {
		return wanted.until > p.time && !slices.ContainsFunc(p.extensions, func(kept extension) bool {
			return kept.before >= min(wanted.before, p.version) && kept.until >= wanted.until
		})
	})
}
