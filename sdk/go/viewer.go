package qed

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// ViewerTokenOptions restricts a viewer token.
type ViewerTokenOptions struct {
	// Tenant defaults to that of the client.
	Tenant Tenant
	// Label restricts the token to the events with this label. Empty means the whole tenant.
	Label string
	// TTL is between a second and an hour. The default is 15 minutes.
	TTL time.Duration
	// ConsoleURL is the node's URL as browsers reach it. The default is the first endpoint.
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
	wanted := options.Tenant.or(c.tenant)
	body, fields, suffix := map[string]any{}, url.Values{}, ""
	if wanted.Name != "" {
		body["tenant"] = wanted.Name
	}
	if options.Label != "" {
		// JSON encoding would replace invalid UTF-8, so the token would read another label.
		if err := validateLabels([]string{options.Label}); err != nil {
			return nil, err
		}
		body["label"] = options.Label
		fields.Set("label", options.Label)
	}
	if options.TTL != 0 {
		body["ttlSeconds"] = int64(options.TTL / time.Second)
	}
	response, err := c.caller.call(ctx, post("/tokens", body))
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
	if claims := tokenClaims(jwt); claims.Sub == "" || claims.Tenant != tenant.name || claims.Label != options.Label {
		return nil, fail("server-failed", "the token is for another tenant or label than requested")
	}
	// A restore can replace the tenant secret, and a stale key proves every event absent.
	if tenant.name != "" && tokenClaims(jwt).TenantID != fmt.Sprintf("%x", tenant.id[:]) {
		return nil, fail("server-failed", "the tenant key does not match the log that issued the token")
	}
	console := strings.TrimRight(cmp.Or(options.ConsoleURL, c.caller.nodes[0]), "/")
	link := console + "/#token=" + jwt + suffix + "&" + fields.Encode()
	return &ViewerToken{jwt + suffix, link, time.UnixMilli(expiresAt)}, nil
}
