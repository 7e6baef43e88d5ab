package qed

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

// Entity is an actor or a target.
type Entity struct {
	// ID is required. Use an opaque identifier: indexed values remain searchable after erasure.
	ID    string `json:"id"`
	Type  string `json:"type,omitempty"`
	Name  string `json:"name,omitempty"`
	Email string `json:"email,omitempty"`
}

// AuditEvent is the standard audit event. Action and Actor are required.
type AuditEvent struct {
	// Tenant overrides the tenant of the client. It is not part of the payload.
	Tenant Tenant `json:"-"`
	// Action is a name such as document.deleted.
	Action  string   `json:"action"`
	Actor   Entity   `json:"actor"`
	Targets []Entity `json:"targets,omitempty"`
	// OccurredAt defaults to now.
	OccurredAt time.Time `json:"occurredAt"`
	// Outcome is a result such as success or denied.
	Outcome string `json:"outcome,omitempty"`
	// Context is the origin of the request, such as its "ip".
	Context  map[string]any `json:"context,omitempty"`
	Metadata map[string]any `json:"metadata,omitempty"`
}

// Record is like Add for a standard audit event. Its salt makes each call log a new event.
func (c *Client) Record(ctx context.Context, event AuditEvent) (*Added, error) {
	payload, err := event.payload(time.UnixMilli(c.clock.millis()))
	if err != nil {
		return nil, err
	}
	added, err := c.Add(ctx, payload, WithTenant(event.Tenant.or(c.tenant)))
	var failed *Error
	if errors.As(err, &failed) && (failed.Code == "outcome-unknown" || failed.Hint == unverifiedHint) {
		// The caller lacks the salt, so it can neither resend the event nor query its membership.
		failed.Hint = "The event may be logged. Search for it before you record it again."
	}
	return added, err
}

func (e AuditEvent) payload(now time.Time) ([]byte, error) {
	if e.OccurredAt.IsZero() {
		e.OccurredAt = now
	}
	e.OccurredAt = e.OccurredAt.UTC()
	data, err := json.Marshal(e)
	err = cmp.Or(err, requireText(e.Action, "action"), requireText(e.Actor.ID, "actor.id"))
	for i, target := range e.Targets {
		err = cmp.Or(err, requireText(target.ID, fmt.Sprintf("targets[%d].id", i)))
	}
	if err != nil {
		return nil, invalidRecord(err)
	}
	value, _ := parseJSON(data)
	fields, isObject := value.(map[string]any)
	if !isObject {
		return nil, invalidRecord(errors.New("its context or metadata is not valid JSON"))
	}
	fields["occurredAt"] = e.OccurredAt.Format("2006-01-02T15:04:05.000Z")
	fields["salt"] = randomKey()
	text, err := canonicalJSON(fields, 0)
	if err != nil {
		return nil, invalidRecord(err)
	}
	return []byte(text), nil
}

// requireText rejects invalid UTF-8, which JSON encoding would turn into another identifier.
func requireText(text, path string) error {
	if text == "" || !utf8.ValidString(text) {
		return fmt.Errorf("%s must be a non-empty UTF-8 string", path)
	}
	return nil
}

func invalidRecord(cause error) error {
	return fail("bad-request", "cannot record the event: %v", cause)
}

// Salted encodes a struct or map as JSON with a random "salt" field, so that guesses cannot be
// tested against its digest after erasure. Use the same bytes for retries and membership proofs.
func Salted(value any) ([]byte, error) {
	data, err := json.Marshal(value)
	if err != nil {
		return nil, fail("bad-request", "cannot salt the value: %v", err)
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(data, &fields) != nil || fields == nil || fields["salt"] != nil {
		return nil, fail("bad-request", `cannot salt the value: expected an object without a "salt" field`)
	}
	fields["salt"] = fmt.Appendf(nil, "%q", randomKey())
	return json.Marshal(fields)
}

const canonicalDepthMax = 64

// canonicalJSON encodes a result of parseJSON by RFC 8785, like the other SDKs.
func canonicalJSON(value any, depth int) (string, error) {
	if depth > canonicalDepthMax {
		return "", fmt.Errorf("it is nested deeper than %d levels", canonicalDepthMax)
	}
	switch value := value.(type) {
	case nil:
		return "null", nil
	case string:
		return fmt.Sprintf(`"%s"`, escapeCanonical(value)), nil
	case json.Number:
		return canonicalNumber(value)
	case map[string]any:
		return canonicalObject(value, depth)
	case []any:
		var items []string
		for _, item := range value {
			text, err := canonicalJSON(item, depth+1)
			if err != nil {
				return "", err
			}
			items = append(items, text)
		}
		return "[" + strings.Join(items, ",") + "]", nil
	}
	return fmt.Sprint(value), nil
}

func canonicalObject(object map[string]any, depth int) (string, error) {
	var names, fields []string
	for name := range object {
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b string) int {
		return slices.Compare(utf16.Encode([]rune(a)), utf16.Encode([]rune(b)))
	})
	for _, name := range names {
		text, err := canonicalJSON(object[name], depth+1)
		if err != nil {
			return "", err
		}
		fields = append(fields, fmt.Sprintf(`"%s":%s`, escapeCanonical(name), text))
	}
	return "{" + strings.Join(fields, ",") + "}", nil
}

func canonicalNumber(number json.Number) (string, error) {
	value, err := number.Float64()
	// With an exponent, a number cannot be mistaken for an exact identifier.
	keepsExponent := math.Abs(value) >= 1e21 && strings.ContainsAny(number.String(), "eE")
	if err != nil || math.Abs(value) >= 1<<53 && !keepsExponent {
		return "", fmt.Errorf("%.60s is too large to be exact: encode it as a string", number)
	}
	if value == 0 {
		return "0", nil // Also for negative zero.
	}
	text, err := json.Marshal(value)
	return string(text), err
}
