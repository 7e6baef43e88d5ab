package qed

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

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
	return log, Config{Endpoints: []string{log.URL}, Trust: []byte(log.Trust)}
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
		config.Trust, config.Head = []byte(c.trust), c.head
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

func TestReportsLostHistoryOnce(t *testing.T) {
	log, config := readRecovered(t)
	ctx := context.Background()
	config.HeadFile = filepath.Join(t.TempDir(), "head")
	lost, err := connect(t, Config{Endpoints: []string{log.Old.URL}, VKey: log.Old.VKey, HeadFile: config.HeadFile}).Snapshot(ctx)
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
		_, err := Verifier{Trust: []byte(c.trust)}.Membership([]byte(c.proof), []byte(c.event))
		wantCode(t, err, c.code)
	}
}
