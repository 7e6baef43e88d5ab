package qed

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"
)

// QED_GATEWAY is a node, its vkey, an admin key, and a gateway that delivers to the node.
func TestGatewayQueuesAStandardEvent(t *testing.T) {
	config := otherLog(t, "QED_GATEWAY")
	config.Tenant = Tenant{Name: "go"}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	record := func(endpoint, actor string) (*Queued, error) {
		client, err := NewGatewayClient(GatewayConfig{Endpoint: endpoint, APIKey: config.APIKey, Tenant: config.Tenant})
		must(t, err)
		return client.Record(ctx, AuditEvent{Action: "login", Actor: Entity{ID: actor}})
	}
	_, err := record(config.Endpoints[0], "u1")
	wantCode(t, err, "outcome-unknown")
	queued, err := record(strings.Fields(os.Getenv("QED_GATEWAY"))[3], "u2")
	must(t, err)
	equal(t, queued.Range, 7)
	for client := connect(t, config); ; time.Sleep(50 * time.Millisecond) {
		page, err := client.QuickSearch(ctx, "actor.id=u2 salt:*", QuickSearchOptions{})
		must(t, err)
		if len(page.Events) == 1 {
			return
		}
	}
}
