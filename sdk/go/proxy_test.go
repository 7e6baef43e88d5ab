package qed

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
)

// These tests put a dishonest proxy in front of the logs of live_test.go.

// intercept drops requests with this path prefix and responds with *body, unless that is nil.
func intercept(prefix string, body *[]byte) *http.Client {
	return through(func(request *http.Request) (*http.Response, error) {
		if *body == nil || !strings.HasPrefix(request.URL.Path, prefix) {
			return http.DefaultTransport.RoundTrip(request)
		}
		return &http.Response{StatusCode: 200, Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(*body))}, nil
	})
}

// rewrite passes the bodies of responses to this path through change.
func rewrite(path string, change func([]byte) []byte) *http.Client {
	return through(func(request *http.Request) (*http.Response, error) {
		response, err := http.DefaultTransport.RoundTrip(request)
		if err != nil || request.URL.Path != path {
			return response, err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		response.Body = io.NopCloser(bytes.NewReader(change(body)))
		return response, err
	})
}

func TestReplayedReceipt(t *testing.T) {
	config := liveConfig(t)
	ctx := context.Background()
	var first []byte
	config.HTTPClient = rewrite("/events/bulk", func(body []byte) []byte {
		if first == nil {
			first = body
		}
		return first
	})
	for i, code := range []string{"", "receipt-mismatch", "receipt-mismatch"} {
		added, err := connect(t, config).AddBulk(ctx, []Event{{Payload: []byte{byte(i / 2)}}, {Payload: []byte("last")}})
		wantCode(t, err, code)
		equal(t, added != nil, code == "")
	}
}

func TestAppendAfterAnotherWriter(t *testing.T) {
	config := liveConfig(t)
	ctx := context.Background()
	other := connect(t, config)
	var isForged bool
	// A fetched proof would be malformed, so only the proof in the response can pass.
	blocked := intercept("/proofs/incremental", &[]byte{'0'}).Transport
	forged := rewrite("/events/bulk", func(body []byte) []byte {
		return bytes.Replace(body, []byte(`"hashes":[`), []byte(`"hashes":["`+strings.Repeat("0", 64)+`",`), 1)
	}).Transport
	config.HTTPClient = through(func(request *http.Request) (*http.Response, error) {
		if isForged {
			return forged.RoundTrip(request)
		}
		return blocked.RoundTrip(request)
	})
	client := connect(t, config)
	for _, code := range []string{"", "", "consistency-mismatch"} {
		_, err := other.Add(ctx, []byte("other"))
		must(t, err)
		isForged = code != ""
		_, err = client.Add(ctx, []byte("own"))
		wantCode(t, err, code)
	}
}

func TestReadsPastWitnessOutage(t *testing.T) {
	config, ctx := liveConfig(t), context.Background()
	policy, err := os.ReadFile(os.Getenv("QED_POLICY"))
	if err != nil {
		t.Skip("QED_POLICY is not set")
	}
	plain := connect(t, config)
	uncosigned := func(signed SignedSnapshot) string {
		signed.Checkpoint = strings.Join(strings.SplitAfter(signed.Checkpoint, "\n")[:5], "")
		data, err := json.Marshal(signed)
		must(t, err)
		return string(data)
	}
	first, err := plain.SnapshotAt(ctx, 0)
	must(t, err)
	added, err := plain.Add(ctx, []byte("after the outage"))
	must(t, err)
	later := uncosigned(added.SignedSnapshot)
	bodies := map[string]string{
		"/snapshots/0":              uncosigned(*first),
		"/snapshots?from=0&limit=8": `{"snapshots":[` + strings.Repeat(later+",", publishedMax-1) + later + "]}",
	}
	config.Trust = string(policy)
	config.HTTPClient = through(func(request *http.Request) (*http.Response, error) {
		if body, has := bodies[request.URL.RequestURI()]; has {
			return &http.Response{StatusCode: 200, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}, nil
		}
		return http.DefaultTransport.RoundTrip(request)
	})
	_, err = connect(t, config).SnapshotAt(ctx, 0)
	must(t, err)
}

func TestEventFromLaggingNode(t *testing.T) {
	config, ctx := liveConfig(t), context.Background()
	writer := connect(t, config)
	old, err := writer.Add(ctx, []byte("before the lag"))
	must(t, err)
	added, err := writer.Add(ctx, []byte("during the lag"))
	must(t, err)
	config.Stale = true
	config.HTTPClient = through(func(request *http.Request) (*http.Response, error) {
		if request.URL.Path == "/events" && request.URL.Query().Has("stale") {
			request.URL.RawQuery += "&at=" + decimal(old.SignedSnapshot.Snapshot.Version)
		}
		return http.DefaultTransport.RoundTrip(request)
	})
	client := connect(t, config)
	event, err := client.Event(ctx, added.Version)
	must(t, err)
	equal(t, event.EventDigest, added.EventDigest)
	_, err = client.Event(ctx, 1<<40)
	wantCode(t, err, "version-unknown")
}
