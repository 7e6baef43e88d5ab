package qed

import (
	"encoding/base64"
	"encoding/json"
	"regexp"
	"strings"
	"unicode"
)

var (
	boundCredential = regexp.MustCompile(`^([^~]+)~([\w-]+)~([^~]+)$`)
	// Only logged keys and tokens reserve the separator. Local keys are free text.
	issuedCredential = regexp.MustCompile(`^(?:qed_[\w-]{43}|eyJ[\w-]+\.[\w-]+\.[\w-]+)(~|$)`)
)

// readCredential returns the secret to send and the tenant of the client.
func readCredential(text string, given Tenant) (string, Tenant, error) {
	secret, bound, isBound := splitCredential(text)
	switch {
	case strings.ContainsFunc(text, unicode.IsControl):
		return "", Tenant{}, fail("bad-request", "the API key contains a control character, such as a newline")
	case text != strings.TrimSpace(text):
		// HTTP would strip it, so the node would accept a key that the client has not recognised.
		return "", Tenant{}, fail("bad-request", "the API key starts or ends with whitespace")
	case !isBound && issuedCredential.MatchString(text) && strings.Contains(text, "~"):
		return "", Tenant{}, fail("bad-request", "the tenant suffix of the credential is malformed")
	case !isBound && expectsUnbound(text, given) && (strings.HasPrefix(text, "qed_bound-") || tokenClaims(text).Tenant != ""):
		// The node would reject it too, but only if no proxy removes the request header.
		return "", Tenant{}, fail("bad-request", "the API key is bound to a tenant, but its tenant suffix is missing")
	case !isBound:
		return text, given, nil
	case given.or(bound).Name != bound.Name:
		return "", Tenant{}, fail("bad-request", "cannot use tenant %q: the credential is bound to %q", given.Name, bound.Name)
	case len(given.Key) > 0:
		return secret, given, nil
	}
	return secret, bound, nil
}

// expectsUnbound reports whether the node must reject the secret if it is bound. Without the tenant
// key, the client would query the default tenant, and could not verify its appends.
func expectsUnbound(secret string, tenant Tenant) bool {
	return len(tenant.Key) == 0 && issuedCredential.MatchString(secret)
}

// splitCredential parses "<key or token>~<base64url tenant name>~<hex tenant key>".
func splitCredential(text string) (secret string, tenant Tenant, ok bool) {
	parts := boundCredential.FindStringSubmatch(text)
	if parts == nil {
		return "", Tenant{}, false
	}
	name, err := base64.RawURLEncoding.Strict().DecodeString(parts[2])
	key, ok := decodeHex(parts[3], len(id{}))
	return parts[1], Tenant{string(name), key}, ok && err == nil && isTenantName(string(name))
}

type viewerClaims struct{ Sub, Tenant, TenantID, Label string }

// tokenClaims returns the unverified claims of a viewer token. They are empty for other secrets.
func tokenClaims(secret string) viewerClaims {
	parts := strings.Split(secret, ".")
	if len(parts) != 3 {
		return viewerClaims{}
	}
	var claims viewerClaims
	text, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(text, &claims) != nil {
		return viewerClaims{}
	}
	return claims
}
