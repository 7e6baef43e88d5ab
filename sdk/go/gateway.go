package qed

import (
	"cmp"
	"context"
	"net/http"
	"time"
)

// GatewayConfig configures a GatewayClient. It requires Endpoint.
type GatewayConfig struct {
	// Endpoint is the URL of one gateway. Another one would not recognise a retry.
	Endpoint string
	// APIKey is the one that the gateway was started with.
	APIKey string
	// Tenant applies to the events that name none.
	Tenant Tenant
	// Timeout bounds one call, including retries. The default is 10 s.
	Timeout time.Duration
	// HTTPClient customizes TLS or proxies. Redirects are never followed.
	HTTPClient *http.Client
}

// GatewayClient queues events at a gateway, which delivers them and verifies their receipts. It is
// safe for concurrent use.
type GatewayClient struct {
	caller  *caller
	tenant  Tenant
	timeout time.Duration
}

// Queued is a gateway's word that the event is on its disk. It is no receipt, and proves nothing.
type Queued struct {
	// Range is the number that identifies the gateway, or -1 until it has one.
	Range int64
	// Offset is the event's position in the gateway's spool, not in the log.
	Offset int64
}

// NewGatewayClient checks the configuration. It sends nothing.
func NewGatewayClient(config GatewayConfig) (*GatewayClient, error) {
	secret, tenant, err := readCredential(config.APIKey, config.Tenant)
	if err = cmp.Or(err, tenant.validate()); err != nil {
		return nil, err
	}
	caller, err := newCaller(Config{Endpoints: []string{config.Endpoint}, APIKey: secret, Tenant: tenant, HTTPClient: config.HTTPClient})
	if err != nil {
		return nil, err
	}
	return &GatewayClient{caller, tenant, cmp.Or(max(config.Timeout, 0), 10*time.Second)}, nil
}

// Record adds the time and a salt, and queues the event once. Each call queues a new event.
func (g *GatewayClient) Record(ctx context.Context, event AuditEvent) (*Queued, error) {
	tenant := event.Tenant.or(g.tenant)
	payload, err := event.payload(generated{randomKey(), time.Now()})
	if err = cmp.Or(err, tenant.validate(), tenant.checkSelection(g.tenant)); err != nil {
		return nil, err
	}
	body := map[string]any{"eventBase64": encodeBase64(payload)}
	if tenant.Name != "" {
		body["tenant"] = tenant.Name
	}
	req := post("/events", body)
	req.key, req.forGateway = randomKey(), true
	ctx, cancel := context.WithTimeout(ctx, g.timeout)
	defer cancel()
	response, err := g.caller.call(ctx, req)
	if CodeOf(err) == "outcome-unknown" {
		return nil, withHint(err, "The event may be queued. Once the gateway has delivered its spool, search for it before you record it again.")
	}
	if err != nil {
		return nil, err
	}
	fields, _ := response.(map[string]any)
	r := reader{}
	queued := &Queued{Range: -1, Offset: r.number(fields["offset"])}
	if fields["range"] != nil {
		queued.Range = r.number(fields["range"])
	}
	if r.err != nil {
		err := fail("outcome-unknown", "%s accepted the event, but is not a gateway", g.caller.nodes[0])
		return nil, withHint(err, "If it is a node, the event is logged. Use Client, which verifies the receipt.")
	}
	return queued, nil
}
