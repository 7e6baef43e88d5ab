package qed

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"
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
	case !isBound && given.isZero() && tokenClaims(text).Sub != "":
		// A viewer token without a suffix is bound to the default tenant.
		return text, DefaultTenant, nil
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
	return parts[1], Tenant{Name: string(name), Key: key}, ok && err == nil && isTenantName(string(name))
}

type viewerClaims struct{ Iss, Sub, Tenant, TenantID, Label string }

// tokenClaims returns the unverified claims of a viewer token. They are empty for other secrets.
func tokenClaims(secret string) viewerClaims {
	parts := strings.Split(secret, ".")
	if len(parts) != 3 {
		return viewerClaims{}
	}
	var claims viewerClaims
	text, err := base64.RawURLEncoding.DecodeString(parts[1])
	// Only OIDC tokens have an issuer. They are unbound, whatever else they claim.
	if err != nil || json.Unmarshal(text, &claims) != nil || claims.Iss != "" {
		return viewerClaims{}
	}
	return claims
}

// ViewerTokenOptions restricts a viewer token.
type ViewerTokenOptions struct {
	// Tenant is that of the client if nil. An empty name is an error.
	Tenant *Tenant
	// Label restricts the token to the events with this label. Nil means the whole tenant.
	// An empty label is an error, so that a missing value cannot widen the token.
	Label *string
	// TTL is between a second and an hour. The default is 15 minutes.
	TTL time.Duration
	// ConsoleURL is the node's URL as browsers reach it. The default is the endpoint that answered.
	ConsoleURL string
}

// ViewerToken is a short-lived credential that reads one tenant.
type ViewerToken struct {
	// Token works as Config.APIKey. It includes the tenant's name and key.
	Token string
	// Link opens the audit trail in the console.
	Link      string
	ExpiresAt time.Time
}

// The pattern prevents the server from attaching a tenant key or link parameters. Nodes reject a
// forged token only if they recognise its prefix, and otherwise treat the request as anonymous.
var jwtPattern = regexp.MustCompile(`^eyJhbGci[\w-]*\.[\w-]+\.[\w-]+$`)

// CreateViewerToken needs a key with the scope read. The tenant key and the vkey come from this
// client, never from the server, and are in the URL fragment, which reaches no access log.
func (c *Client) CreateViewerToken(ctx context.Context, options ViewerTokenOptions) (*ViewerToken, error) {
	ctx, cancel := context.WithTimeout(ctx, c.interactiveTimeout)
	defer cancel()
	wanted, label := c.tenant, ""
	if options.Tenant != nil {
		if wanted = *options.Tenant; wanted.Name == "" {
			return nil, fail("bad-request", "the tenant name is empty")
		}
	}
	body, fields, suffix := map[string]any{}, url.Values{}, ""
	if wanted.Name != "" {
		body["tenant"] = wanted.Name
	}
	if options.Label != nil {
		label = *options.Label
		// JSON encoding would replace invalid UTF-8, so the token would read another label.
		if err := validateLabels([]string{label}); err != nil {
			return nil, err
		}
		body["label"] = label
		fields.Set("label", label)
	}
	if options.TTL != 0 {
		body["ttlSeconds"] = int64(options.TTL / time.Second)
	}
	var endpoint string
	req := post("/tokens", body)
	req.answeredBy = &endpoint
	// The link needs the current public key, which may have become the standby key.
	response, err := c.sendWithOrigin(ctx, req)
	if err != nil {
		return nil, err
	}
	r := reader{}
	object := r.fields(response, "token", "expiresAt")
	jwt, expiresAt := r.text(object["token"]), r.number(object["expiresAt"])
	if !jwtPattern.MatchString(jwt) {
		r.malformed("expected a JWT")
	}
	if r.err != nil {
		return nil, r.err
	}
	// After the request, which logs the tenant secret of a new log.
	tenant, err := c.tenantWithKey(ctx, wanted, true)
	if err != nil {
		return nil, err
	}
	if tenant.name != "" {
		suffix = fmt.Sprintf("~%s~%x", base64.RawURLEncoding.EncodeToString([]byte(tenant.name)), tenant.key[:])
	}
	fields.Set("vkey", c.head.key().String())
	// A proxy can alter the request. Nodes enforce the claims, and reject a token with altered ones.
	// Without a subject, the response is not a token: it could be this client's API key.
	if claims := tokenClaims(jwt); claims.Sub == "" || claims.Tenant != tenant.name || claims.Label != label {
		return nil, fail("server-failed", "the token is for another tenant or label than requested")
	}
	// A restore can replace the tenant secret, and a stale key proves every event absent.
	if tenant.name != "" && tokenClaims(jwt).TenantID != fmt.Sprintf("%x", tenant.id[:]) {
		return nil, fail("server-failed", "the tenant key does not match the log that issued the token")
	}
	console := strings.TrimRight(cmp.Or(options.ConsoleURL, endpoint), "/")
	link := console + "/#token=" + jwt + suffix + "&" + fields.Encode()
	return &ViewerToken{jwt + suffix, link, time.UnixMilli(expiresAt)}, nil
}
