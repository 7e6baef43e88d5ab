package qed

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf16"
)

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
