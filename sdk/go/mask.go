package qed

import (
	"encoding/json"
	"slices"
	"strings"
)

// The names are in the form that foldName returns. See "Masked values" in the specification.
var (
	secretNames = []string{
		"password", "passwordhash", "passworddigest", "currentpassword", "newpassword", "oldpassword",
		"secret", "clientsecret", "apikey", "accesstoken", "refreshtoken", "privatekey",
		"authorization", "cookie",
	}
	sideNames = []string{"from", "to", "old", "new"}
)

const eventBytesMax = 1 << 20

// replacement has the values that replace a secret string and a secret number.
type replacement struct{ text, number any }

var (
	redacted = replacement{"[redacted]", "[redacted]"}
	// shortest cannot enlarge an event.
	shortest = replacement{"", json.Number("0")}
)

// maskedJSON encodes the fields of a standard audit event without their secrets.
func maskedJSON(fields map[string]any) (string, error) {
	// A value that JSON cannot keep is an error even if it is secret.
	if _, err := canonicalJSON(fields, 0); err != nil {
		return "", err
	}
	text, err := canonicalJSON(redacted.mask(fields, false), 0)
	if len(text) > eventBytesMax {
		return canonicalJSON(shortest.mask(fields, false), 0)
	}
	return text, err
}

// mask returns a copy of a result of parseJSON.
func (r replacement) mask(value any, isSecret bool) any {
	switch value := value.(type) {
	case string:
		if isSecret {
			return r.text
		}
	case json.Number:
		if isSecret {
			return r.number
		}
	case []any:
		items := make([]any, len(value))
		for i, item := range value {
			items[i] = r.mask(item, isSecret)
		}
		return items
	case map[string]any:
		// Node encodes bytes as such an object.
		if _, hasList := value["data"].([]any); isSecret && hasList && value["type"] == "Buffer" {
			return r.text
		}
		fields := make(map[string]any, len(value))
		for name, field := range value {
			folded := foldName(name)
			isSide := isSecret && slices.Contains(sideNames, folded)
			fields[name] = r.mask(field, isSide || slices.Contains(secretNames, folded))
		}
		return fields
	}
	return value
}

// foldName folds only ASCII letters, because Unicode's case mappings differ between languages.
func foldName(name string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '_' || r == '-':
			return -1
		case 'A' <= r && r <= 'Z':
			return r - 'A' + 'a'
		}
		return r
	}, name)
}
