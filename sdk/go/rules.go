package qed

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
)

var labelName = regexp.MustCompile(`^([A-Za-z0-9._-]{1,64}):`)

// ruleNames returns the names, as in name:value, that a label rule can have.
func ruleNames(clauses [][]string) []string {
	var names []string
	for _, label := range slices.Concat(clauses...) {
		match := labelName.FindStringSubmatch(label)
		// No rule can have a reserved name.
		if match != nil && match[1] != "qed" && match[1] != "gateway" && !slices.Contains(names, match[1]) {
			names = append(names, match[1])
		}
	}
	return names
}

// explainEmpty returns a note for each name, as in name:value, that has no label rule.
func (c *Client) explainEmpty(ctx context.Context, clauses [][]string, tenant Tenant) (notes []string, err error) {
	names := ruleNames(clauses)
	if len(names) == 0 {
		return nil, nil
	}
	rules, err := c.currentRules(ctx, tenant)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if !slices.Contains(rules, labelRule{name}) {
			notes = append(notes, fmt.Sprintf("No label rule is named %q, so only labels that writers gave were read. To search payloads, use QuickSearch.", name))
		}
	}
	return notes, nil
}

type labelRule struct{ Name string }

// currentRules returns those of the default tenant until a tenant has its own.
func (c *Client) currentRules(ctx context.Context, tenant Tenant) ([]labelRule, error) {
	found, err := c.queryLabels(ctx, [][]string{{"qed:rules"}}, FindOptions{Tenant: tenant, Limit: 1})
	switch {
	case err != nil || found.Count == 0 && tenant.isDefault():
		return nil, err
	case found.Count == 0:
		return c.currentRules(ctx, DefaultTenant)
	}
	var payload struct{ Rules []labelRule }
	if json.Unmarshal(found.Events[0].Payload, &payload) != nil {
		return nil, fail("log-invalid", "the rules of version %d are malformed", found.Events[0].Version)
	}
	return payload.Rules, nil
}
