package qed

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestOnlyBulkReceiptsMayBeLarge(t *testing.T) {
	body := `"` + strings.Repeat("a", responseBytesMax) + `"`
	c := &caller{http: through(func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: 201, Body: io.NopCloser(strings.NewReader(body))}, nil
	})}
	for path, want := range map[string]bool{"/events/bulk": true, "/events": false} {
		_, failed := c.try(context.Background(), "http://a.example", post(path, nil), 0)
		if (failed == nil) != want {
			t.Errorf("%s: %v", path, failed)
		}
	}
}

func TestAGatewayResponseIsNotAVerificationFailure(t *testing.T) {
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusAccepted)
		io.WriteString(w, `{"range":1,"offsets":[0,0]}`)
	}))
	defer gateway.Close()
	client := connect(t, Config{Endpoints: []string{gateway.URL}, Trust: someVKey})
	if _, err := client.Add(context.Background(), []byte("a")); CodeOf(err) != "outcome-unknown" {
		t.Error(err)
	}
}

func TestARequestTimeoutIsRetried(t *testing.T) {
	_, failed := parseResponse("http://a.example", &http.Response{StatusCode: http.StatusRequestTimeout}, nil, 0)
	if failed.kind != failedTransient || !failed.maybeDone {
		t.Errorf("%+v", failed)
	}
}

const someVKey = "qed.local/a71d6964+7dffcf69+AacdaWSKspoSCYEgzKUcjgc4n0F5YN6cBJSDQ2oeqC8q"

func TestMalformedEndpointsAndKeysAreRejected(t *testing.T) {
	for _, config := range []Config{
		{Endpoints: []string{"http://user:secret@a.example"}},
		{Endpoints: []string{"http://a.example?key=secret"}},
		{Endpoints: []string{"http://a.example/#token=secret"}},
		{Endpoints: []string{"http://a.example"}, APIKey: "secret\n"},
	} {
		config.Trust = someVKey
		if _, err := New(config); CodeOf(err) != "bad-request" || strings.Contains(err.Error(), "secret") {
			t.Errorf("%v: %v", config.Endpoints, err)
		}
	}
	client := connect(t, Config{Endpoints: []string{"http://127.0.0.1:1/a@b/"}, Trust: someVKey, Timeout: time.Millisecond})
	if _, err := client.Add(context.Background(), nil, WithIdempotencyKey("")); CodeOf(err) != "bad-request" {
		t.Errorf("empty idempotency key: %v", err)
	}
}

func TestOutcomeIsUnknownIfTheNodeCrashesOnAReusedConnection(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Method == http.MethodPost {
			server.Listener.Close()
			panic(http.ErrAbortHandler)
		}
		io.WriteString(w, "{}")
	})
	server.Start()
	defer server.Close()
	c := &caller{http: server.Client()}
	if _, failed := c.try(context.Background(), server.URL, get("/info"), 0); failed != nil {
		t.Fatal(failed.err)
	}
	write := post("/events", nil)
	write.key = "k"
	if _, failed := c.try(context.Background(), server.URL, write, 0); failed == nil || !failed.maybeDone {
		t.Errorf("the append may have been applied: %+v", failed)
	}
}

func TestAnUntrustedCertificateMeansThatNothingWasSent(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	write := post("/events", nil)
	write.key = "k"
	c := &caller{http: &http.Client{}}
	if _, failed := c.try(context.Background(), server.URL, write, 0); failed == nil || failed.maybeDone {
		t.Errorf("nothing was sent: %+v", failed)
	}
}

func TestReadsFailOverAndAreStaleOnlyOnRequest(t *testing.T) {
	for query, stale := range map[string]bool{"": false, "?stale=true": true} {
		var urls []string
		pool := caller{nodes: []string{"http://a", "http://b"}, stale: stale}
		pool.http = through(func(request *http.Request) (*http.Response, error) {
			urls = append(urls, request.URL.String())
			status, body := 200, `{}`
			if request.URL.Host == "a" {
				status, body = 503, `{"code":"no-leader","message":"none"}`
			}
			return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body))}, nil
		})
		_, err := pool.call(context.Background(), get("/events"))
		must(t, err)
		equal(t, strings.Join(urls, " "), "http://a/events"+query+" http://b/events"+query)
	}
}
