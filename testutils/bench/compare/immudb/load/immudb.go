// The workload on immudb's key-value API. An event is stored under its ID, and each of its labels
// adds an empty entry LABEL/ID, so that a prefix scan finds the label's events.

package main

import (
	"context"

	"github.com/codenotary/immudb/pkg/api/schema"
	immudb "github.com/codenotary/immudb/pkg/client"
)

const database = "audit"

// Opening a session hashes a password, so further workers share these. gRPC multiplexes them.
const maxSessions = 4

var settings = &schema.DatabaseNullableSettings{
	// By default, a commit waits up to 20 ms for others to share its fsync.
	SyncFrequency: &schema.NullableMilliseconds{Value: 0},
	// Values go into the transaction log, which leaves one file less to sync.
	EmbeddedValues: &schema.NullableBool{Value: true},
	// Preallocated files sync faster. Small ones keep the disk figure meaningful; all stay open.
	PreallocFiles:       &schema.NullableBool{Value: true},
	FileSize:            &schema.NullableUint32{Value: 16 << 20},
	TxLogMaxOpenedFiles: &schema.NullableUint32{Value: 100},
	// MaxBulkSize keeps its default: with 32, appends were faster, but scans returned short pages.
	IndexSettings: &schema.IndexNullableSettings{
		NodesLogMaxOpenedFiles: &schema.NullableUint32{Value: 100},
	},
	// The default refuses more than 30 concurrent writers.
	MaxConcurrency: &schema.NullableUint32{Value: 100},
	// Transaction buffers are allocated for the longest key, so this saves memory.
	MaxKeyLen: &schema.NullableUint32{Value: 128},
	// The caches hold all transactions and values that the pages read.
	TxLogCacheSize: &schema.NullableUint32{Value: 50_000},
	VLogCacheSize:  &schema.NullableUint32{Value: 50_000},
}

type immudbAddress struct {
	Port int
	// Directory is for the client's own files.
	Directory string
	// IsNew creates the database first.
	IsNew bool
}

type immudbClient struct {
	immudb.ImmuClient
	mustVerify bool
}

func (a immudbAddress) open(name string) immudb.ImmuClient {
	options := immudb.DefaultOptions().WithPort(a.Port).WithDir(a.Directory)
	session := immudb.NewClient().WithOptions(options)
	check(session.OpenSession(ctx, []byte("immudb"), []byte("immudb"), name))
	return session.WithStateService(&memoryState{must(session.CurrentState(ctx))})
}

func (a immudbAddress) connect(workers int, mustVerify bool) (clients []immudbClient) {
	if a.IsNew {
		admin := a.open("defaultdb")
		must(admin.CreateDatabaseV2(ctx, database, settings))
		check(admin.CloseSession(ctx))
	}
	// A verifying worker needs a state of its own.
	for len(clients) < workers && (mustVerify || len(clients) < maxSessions) {
		clients = append(clients, immudbClient{a.open(database), mustVerify})
	}
	return clients
}

func (c immudbClient) write(events []event) {
	if c.mustVerify {
		// VerifiedSet takes one entry, so immudb is spared the labels.
		for _, e := range events {
			must(c.VerifiedSet(ctx, []byte(e.ID), []byte(e.Text)))
		}
		return
	}
	var entries []*schema.KeyValue
	for _, e := range events {
		entries = append(entries, &schema.KeyValue{Key: []byte(e.ID), Value: []byte(e.Text)})
		for _, label := range e.Labels {
			entries = append(entries, &schema.KeyValue{Key: []byte(label + "/" + e.ID)})
		}
	}
	must(c.SetAll(ctx, &schema.SetRequest{KVs: entries}))
}

func (c immudbClient) page(label string, limit int) (payloads [][]byte) {
	scan := &schema.ScanRequest{Prefix: []byte(label + "/"), Desc: true, Limit: uint64(limit)}
	var ids [][]byte
	for _, entry := range must(c.Scan(ctx, scan)).Entries {
		ids = append(ids, entry.Key[len(scan.Prefix):])
	}
	if c.mustVerify {
		// The client has no verified scan, and no verified read of several entries.
		for _, id := range ids {
			payloads = append(payloads, must(c.VerifiedGet(ctx, id)).Value)
		}
		return payloads
	}
	for _, entry := range must(c.GetAll(ctx, ids)).Entries {
		payloads = append(payloads, entry.Value)
	}
	return payloads
}

// memoryState keeps one worker's last verified state in memory, as qed's client does. By default,
// immudb's client locks and rewrites a file in every verified call.
type memoryState struct{ state *schema.ImmutableState }

func (m *memoryState) GetState(context.Context, string) (*schema.ImmutableState, error) {
	return m.state, nil
}

func (m *memoryState) SetState(_ string, state *schema.ImmutableState) error {
	m.state = state
	return nil
}

func (*memoryState) CacheLock() error         { return nil }
func (*memoryState) CacheUnlock() error       { return nil }
func (*memoryState) SetServerIdentity(string) {}
