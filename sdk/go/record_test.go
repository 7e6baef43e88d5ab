package qed

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestRecordVectors(t *testing.T) {
	var vectors struct {
		Records []struct {
			Event   AuditEvent
			Payload string
		}
		InvalidRecords []struct {
			Change map[string]any
			Error  string
		}
	}
	readVectors(t, "sdk", &vectors)
	for _, c := range vectors.Records {
		payload, err := c.Event.payload(time.Now())
		must(t, err)
		equal(t, regexp.MustCompile(`[0-9a-f]{32}`).ReplaceAllString(string(payload), ""), c.Payload)
	}
	for _, c := range vectors.InvalidRecords {
		fields := map[string]any{"action": "a", "actor": Entity{ID: "u"}}
		for name, value := range c.Change {
			fields[name] = value
		}
		text, _ := json.Marshal(fields)
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.DisallowUnknownFields()
		var event AuditEvent
		if decoder.Decode(&event) != nil {
			continue // The type cannot express this event.
		}
		if _, err := event.payload(time.Now()); CodeOf(err) != "bad-request" || !strings.Contains(err.Error(), c.Error) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestRecordAndPartialProofs(t *testing.T) {
	log := strings.Fields(os.Getenv("QED_BOUND"))
	if len(log) == 0 {
		t.Skip("QED_BOUND is not set")
	}
	ctx := context.Background()
	client := connect(t, Config{Endpoints: log[:1], VKey: log[1], APIKey: log[2], Timeout: 2 * time.Minute})
	recorded, err := client.Record(ctx, AuditEvent{Action: "go.tested", Actor: Entity{ID: "u"}})
	must(t, err)
	found, err := client.Query(ctx, nil, FindOptions{From: recorded.Version, Before: recorded.Version + 1})
	must(t, err)
	equal(t, bytes.HasPrefix(found.Events[0].Data, []byte(`{"action":"go.tested"`)), true)

	added, err := client.AddAll(ctx, []Event{{Data: []byte("a")}, {Data: []byte("b")}}, WithLabels("go:part"))
	must(t, err)
	for _, c := range []struct {
		options FindOptions
		code    string
	}{
		{FindOptions{Limit: 1}, "result-incomplete"},
		{FindOptions{CountOnly: true}, "result-incomplete"},
		{FindOptions{From: added[1].Version}, "result-incomplete"},
		{FindOptions{LoggedUntil: time.UnixMilli(0)}, "result-incomplete"},
		{FindOptions{From: added[0].Version, Limit: 2}, ""},
	} {
		c.options.KeepProof = true
		found, err := client.Find(ctx, "go:part", c.options)
		must(t, err)
		_, err = Verifier{VKey: log[1], Tenant: client.tenant}.Find(found.Proof, "go:part", FindOptions{})
		wantCode(t, err, c.code)
	}
}
