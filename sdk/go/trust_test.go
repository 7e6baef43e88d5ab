package qed

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"example.org/qed/sdk/go/internal/timer"
)

type trustCase struct {
	Why, Code, Trust             string
	VKeys                        []string
	SignedSnapshot, Stored, Live *SignedSnapshot
	Incrementals                 []map[string]any
}

// RoundTrip serves the case as a node.
func (c trustCase) RoundTrip(request *http.Request) (*http.Response, error) {
	var query map[string]any
	var response any = c.Live
	if json.NewDecoder(request.Body).Decode(&query) == nil {
		for _, proof := range c.Incrementals {
			if proof["start"] == query["start"] && proof["end"] == query["end"] {
				response = proof
			}
		}
	}
	body, err := json.Marshal(response)
	return &http.Response{StatusCode: 200, Body: io.NopCloser(bytes.NewReader(body))}, err
}

func TestTrustVectors(t *testing.T) {
	timer.After = func(time.Duration) <-chan time.Time { return time.After(0) }
	defer func() { timer.After = time.After }()
	var vectors struct{ Parse, Saved, Live []trustCase }
	readVectors(t, "trust", &vectors)
	equal(t, min(len(vectors.Parse), len(vectors.Saved), len(vectors.Live)) > 0, true)
	for _, c := range vectors.Parse {
		t.Run(c.Why, func(t *testing.T) {
			trust, err := parseTrust(c.Trust)
			if wantCode(t, err, c.Code); err == nil {
				equal(t, len(trust.keys), len(c.VKeys))
				equal(t, trust.log.String(), c.VKeys[len(c.VKeys)-len(trust.past)-1])
			}
		})
	}
	for _, c := range vectors.Saved {
		t.Run(c.Why, func(t *testing.T) {
			line, err := json.Marshal(proofHeader{proofFormat, "snapshot", "", map[string]any{}, c.SignedSnapshot})
			must(t, err)
			_, err = Verifier{Trust: c.Trust}.Snapshot(append(line, '\n'))
			wantCode(t, err, c.Code)
		})
	}
	for _, c := range vectors.Live {
		t.Run(c.Why, func(t *testing.T) {
			client, err := New(Config{Endpoints: []string{"http://a.example"}, Trust: c.Trust, Head: c.Stored, HTTPClient: &http.Client{Transport: c}})
			if err != nil {
				wantCode(t, err, c.Code)
				return
			}
			_, err = client.Snapshot(context.Background())
			if wantCode(t, err, c.Code); err != nil && c.Code != "history-lost" {
				equal(t, client.Head(), c.Stored)
				return
			}
			equal(t, client.Head(), c.Live)
			_, err = client.Snapshot(context.Background())
			must(t, err)
		})
	}
}

// recoveredLog is QED_RECOVERED: a log that lost its last events, and a surviving old node.
type recoveredLog struct {
	Old                       struct{ URL, VKey string }
	URL, VKey, Trust, Revoked string
	KeptHead, LostHead        *SignedSnapshot
	Kept, Lost, Refreshed     string
}

func readRecovered(t *testing.T) (log recoveredLog, config Config) {
	if os.Getenv("QED_RECOVERED") == "" {
		t.Skip("QED_RECOVERED is not set")
	}
	must(t, json.Unmarshal([]byte(os.Getenv("QED_RECOVERED")), &log))
	return log, Config{Endpoints: []string{log.URL}, Trust: log.Trust}
}

func TestAppendsAfterRecovery(t *testing.T) {
	log, config := readRecovered(t)
	ctx, reader := context.Background(), connect(t, config)
	standby := "log " + log.Old.VKey + "\nnext " + log.VKey + "\nquorum none\n"
	for _, c := range []struct {
		trust string
		head  *SignedSnapshot
		code  string
	}{
		{log.Trust, log.KeptHead, ""},
		{log.Revoked, log.KeptHead, ""},
		{log.Trust, log.LostHead, "history-lost"},
		{log.Old.VKey, nil, "trust-outdated"},
		{standby, nil, ""},
		{standby, log.KeptHead, ""},
		{standby, log.LostHead, "trust-outdated"},
	} {
		config.Trust, config.Head = c.trust, c.head
		client, event := connect(t, config), []byte(randomKey())
		_, err := client.Add(ctx, event)
		wantCode(t, err, c.code)
		found, err := reader.Membership(ctx, event)
		must(t, err)
		if equal(t, found.Exists, c.code == ""); found.Exists {
			_, err = connect(t, Config{Endpoints: []string{log.Old.URL}, Trust: config.Trust, Head: client.Head()}).Snapshot(ctx)
			wantCode(t, err, "trust-outdated")
		}
	}
}

func TestViewerTokenFollowsStandbyKey(t *testing.T) {
	log, config := readRecovered(t)
	config.Trust = "log " + log.Old.VKey + "\nnext " + log.VKey + "\nquorum none\n"
	client := connect(t, config)
	// This log has no API keys, so it refuses the token once the origin is right.
	_, err := client.CreateViewerToken(context.Background(), ViewerTokenOptions{})
	wantCode(t, err, "unauthorized")
	equal(t, client.head.key().String(), log.VKey)
}

func TestReportsLostHistoryOnce(t *testing.T) {
	log, config := readRecovered(t)
	ctx := context.Background()
	config.HeadFile = filepath.Join(t.TempDir(), "head")
	lost, err := connect(t, Config{Endpoints: []string{log.Old.URL}, Trust: log.Old.VKey, HeadFile: config.HeadFile}).Snapshot(ctx)
	must(t, err)
	client := connect(t, config)
	_, err = client.SnapshotAt(ctx, 0)
	wantCode(t, err, "history-lost")
	for _, client := range []*Client{client, connect(t, config)} {
		_, err = client.Incremental(ctx, 0, client.trust.cut().Version)
		must(t, err)
	}
	kept, err := readHead(config.HeadFile + ".lost-" + lost.Snapshot.HistoryDigest.String()[:16])
	must(t, err)
	equal(t, kept.Head, lost)
}

func TestSavedProofsAfterRecovery(t *testing.T) {
	log, _ := readRecovered(t)
	for _, c := range []struct{ trust, proof, event, code string }{
		{log.Trust, log.Kept, "kept", ""},
		{log.Trust, log.Lost, "lost", "history-lost"},
		{log.Revoked, log.Kept, "kept", "key-revoked"},
		{log.Revoked, log.Refreshed, "kept", ""},
		{log.VKey, log.Kept, "kept", "trust-outdated"},
	} {
		_, err := Verifier{Trust: c.trust}.Membership([]byte(c.proof), []byte(c.event))
		wantCode(t, err, c.code)
	}
}

func TestSavedVectors(t *testing.T) {
	var vectors struct {
		Cases []struct{ Why, Trust, File, Code string }
	}
	readVectors(t, "saved", &vectors)
	equal(t, len(vectors.Cases) > 0, true)
	for _, c := range vectors.Cases {
		t.Run(c.Why, func(t *testing.T) {
			verifier, file := Verifier{Trust: c.Trust}, []byte(c.File)
			_, err := verifier.Membership(file, []byte("b"))
			if bytes.Contains(file, []byte(`"kind":"incremental"`)) {
				_, err = verifier.Incremental(file)
			} else if bytes.Contains(file, []byte(`"kind":"receipt"`)) {
				_, err = verifier.Receipt(file, Event{Payload: []byte("b")})
			}
			wantCode(t, err, c.Code)
		})
	}
}

func TestTrustIsNotAPath(t *testing.T) {
	for _, path := range []string{"trust.txt", "/etc/qed/trust", `C:\My logs\trust`} {
		_, err := parseTrust(path)
		if CodeOf(err) != "option-malformed" || !strings.Contains(err.Error(), "os.ReadFile") {
			t.Errorf("%s: got %v, want the advice to read the file", path, err)
		}
	}
}
