package qed

import (
	"context"
	"crypto/ed25519"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestRetiredKeyAfterRotation(t *testing.T) {
	old := &verifierKey{name: "example.org/log", id: [4]byte{1}}
	next := &verifierKey{name: old.name, id: [4]byte{2}, publicKey: make([]byte, ed25519.PublicKeySize)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"code":"not-found","message":"no such route"}`, http.StatusNotFound)
	}))
	defer server.Close()
	client := &Client{caller: &caller{nodes: []string{server.URL}, http: server.Client()}}
	client.head = newHead(keyAfter(old, []rotation{{Version: 5, old: old, next: next}}))
	line := "— " + old.name + " " + encodeBase64(append(old.id[:], make([]byte, ed25519.SignatureSize)...))
	// Only a snapshot from before the rotation is fetched again.
	for version, code := range map[int64]string{4: "not-found", 5: "note-unsigned"} {
		text := old.name + "\n" + decimal(version+1) + "\n" + encodeBase64(make([]byte, 32))
		signed := SignedSnapshot{Snapshot: Snapshot{Version: version}, Checkpoint: text + "\n\n" + line + "\n"}
		wantCode(t, client.checkAgainstHead(context.Background(), &signed, -1, nil), code)
	}
}

func TestPolicyMustCoverTheLog(t *testing.T) {
	const vkey = "example.org/1+69c592e2+AdYvAWoe/R5P33k+tCzYRHHhup8M8E0Sh7XMcfYWKHy4"
	const other = "example.org/1+c4871062+AcrWusP/F2Wy0+I1kRlECGs6A2XL85WkfJ1X3Lv8lt7t"
	policy := []byte("log " + vkey + "\nquorum none\n")
	_, _, err := parseTrust(vkey, policy)
	must(t, err)
	_, _, err = parseTrust(other, policy)
	wantCode(t, err, "vkey-unknown")
}
