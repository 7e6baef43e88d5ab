package qed

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func wantCode(t *testing.T, err error, code string) {
	t.Helper()
	if CodeOf(err) != code || code == "" && err != nil {
		t.Fatalf("got %v, want code %q", err, code)
	}
}

func parsed(t *testing.T, data []byte) map[string]any {
	t.Helper()
	value, err := parseJSON(data)
	must(t, err)
	return value.(map[string]any)
}

func versionsOf(events []LoggedEvent) []int64 {
	versions := []int64{}
	for _, event := range events {
		versions = append(versions, event.Version)
	}
	return versions
}

func (i *id) UnmarshalText(text []byte) error {
	r := reader{}
	*i = r.id(string(text))
	return r.err
}

func (k *keyedTenant) UnmarshalJSON(data []byte) error {
	value, err := parseJSON(data)
	r := reader{err}
	*k = r.tenant(value)
	return r.err
}

type eventCase struct {
	Why, Code       string
	Query, Response json.RawMessage
	Responses       []json.RawMessage
	Statuses        []PayloadStatus
	Result          struct {
		Versions []int64
		Count    int64
	}

	trust *trust
	clock clock
}

func runCases(t *testing.T, file string, verify func(*testing.T, eventCase) error) {
	var vectors struct {
		VKey                    string
		Receipts, Lists, Chains []eventCase
	}
	readVectors(t, file, &vectors)
	trust, err := parseTrust(vectors.VKey)
	must(t, err)
	cases := append(append(vectors.Receipts, vectors.Lists...), vectors.Chains...)
	equal(t, len(cases) > 0, true)
	for _, c := range cases {
		t.Run(c.Why, func(t *testing.T) {
			times := struct{ Now, AsOf int64 }{AsOf: numberMax}
			must(t, json.Unmarshal(c.Query, &times))
			c.trust, c.clock = trust, clock{func() time.Time { return time.UnixMilli(times.Now) }, time.UnixMilli(times.AsOf)}
			wantCode(t, verify(t, c), c.Code)
		})
	}
}

func (c eventCase) checkSnapshots(signed SignedSnapshot, erasures *erasuresProof) error {
	if err := checkSnapshot(signed, c.trust, useLive); err != nil || erasures == nil {
		return err
	}
	return checkSnapshot(erasures.signed, c.trust, useLive)
}

func TestHeaderVectors(t *testing.T) {
	var vectors struct {
		Tenants []struct {
			Secret, EventDigest Digest
			Name, Event         string
			Key, ID             id
		}
		Labels []struct {
			Tenant      keyedTenant
			Label       string
			LabelDigest id
			IndexKey    Digest
		}
		Headers []struct {
			Why    string
			Holds  bool
			Header []byte
		}
	}
	readVectors(t, "headers", &vectors)
	equal(t, min(len(vectors.Tenants), len(vectors.Labels), len(vectors.Headers)) > 0, true)
	for _, c := range vectors.Tenants {
		tenant := tenantFromSecret(c.Name, c.Secret)
		equal(t, tenant, keyedTenant{c.Name, c.Key, c.ID})
		equal(t, tenant.blind(hash([]byte(c.Event))), c.EventDigest)
	}
	for _, c := range vectors.Labels {
		chain := selector{Label: c.Label}.in(c.Tenant)
		equal(t, chain.label, c.LabelDigest)
		equal(t, chain.key(), c.IndexKey)
	}
	for _, c := range vectors.Headers {
		if h := decodeHeader(c.Header); (h != nil) != c.Holds {
			t.Error(c.Why)
		} else if c.Holds {
			equal(t, h.encode(), c.Header)
		}
	}
}

func TestReceiptVectors(t *testing.T) {
	runCases(t, "receipts", func(t *testing.T, c eventCase) error {
		var q struct {
			Events []struct {
				sentEvent
				IsPayloadSent bool
			}
			IdempotencyKey                         id
			CreatedAt                              int64
			Credential                             string
			Gateway, LifetimeMinMs, AllowNotStored any
		}
		must(t, json.Unmarshal(c.Query, &q))
		object := parsed(t, c.Response)
		if q.Gateway != nil || q.AllowNotStored != nil || q.LifetimeMinMs != nil && c.Code != "" || object["version"] != nil {
			t.Skip("the SDK sends only bulk appends, and has no such option")
		}
		query := receiptQuery{key: q.IdempotencyKey, createdAt: q.CreatedAt, credential: q.Credential}
		for _, event := range q.Events {
			event.isPayloadSent = event.IsPayloadSent
			query.events = append(query.events, event.sentEvent)
		}
		response, err := parseAppend(object)
		if err = cmp.Or(err, c.checkSnapshots(response.signed, nil)); err != nil {
			return err
		}
		entries, err := response.check(query)
		if err != nil {
			return err
		}
		return query.checkComplete(addedOf(entries, response.signed, nil), c.clock)
	})
}

func TestPayloadVectors(t *testing.T) {
	runCases(t, "payloads", func(t *testing.T, c eventCase) error {
		var q struct {
			From   int64
			Limit  int
			Detail string
		}
		must(t, json.Unmarshal(c.Query, &q))
		r := reader{}
		object, signed := r.response(parsed(t, c.Response), listFields)
		proof := r.list(object)
		if err := cmp.Or(r.err, c.checkSnapshots(signed, proof.erasures)); err != nil {
			return err
		}
		if q.Detail != "payloads" {
			return checkList(proof, q.From, q.Limit, signed.Snapshot)
		}
		events, err := accountList(proof, q.From, q.Limit, signed.Snapshot, c.clock)
		if err != nil {
			return err
		}
		for i, status := range c.Statuses {
			equal(t, events[i].PayloadStatus, cmp.Or(status, PayloadNotRequested))
		}
		_, err = countPayloads(events)
		return err
	})
}

func chainQueryOf(t *testing.T, c eventCase) *chainQuery {
	q := struct {
		selector
		Chains                        []selector
		Tenant                        keyedTenant
		Match                         [][]string
		Order                         string
		Payloads                      bool
		From, To, Since, Until, Limit int64
		Read                          any
	}{To: numberMax, Until: numberMax, Limit: 100, Payloads: true}
	must(t, json.Unmarshal(c.Query, &q))
	if q.Read != nil {
		t.Skip("the SDK always reads the shortest chain")
	}
	if q.Chains == nil {
		q.Chains = []selector{q.selector}
	}
	return &chainQuery{
		interval: interval{q.From, q.To, q.Since, q.Until},
		tenant:   q.Tenant, chains: q.Chains, match: q.Match, ascending: q.Order == "asc", payloads: q.Payloads, limit: q.Limit,
	}
}

func TestChainVectors(t *testing.T) {
	runCases(t, "chains", func(t *testing.T, c eventCase) (err error) {
		page := &chainPage{next: chainQueryOf(t, c)}
		var pinned Snapshot
		var events []LoggedEvent
		for i, response := range c.Responses {
			r := reader{}
			object, signed := r.response(parsed(t, response), chainFields)
			proof := r.chain(object)
			if err := cmp.Or(r.err, c.checkSnapshots(signed, proof.erasures)); err != nil {
				return err
			}
			if i == 0 {
				pinned = signed.Snapshot
			} else if pinned != signed.Snapshot {
				return notPinned(pinned)
			}
			if page, err = checkChain(proof, *page.next, pinned, c.clock); err != nil {
				return err
			}
			events = append(events, page.matches...)
		}
		if _, err = countPayloads(events); err == nil {
			equal(t, versionsOf(events), c.Result.Versions)
			equal(t, page.count, c.Result.Count)
			equal(t, page.next, nil)
		}
		return err
	})
}

// In the example of the specification, only version 2 is cosigned.
func TestLaterCosignatureDoesNotDateProof(t *testing.T) {
	e := readExample(t)
	later, err := json.Marshal(parsed(t, []byte(e.blocks["membership"]))["signedSnapshot"])
	must(t, err)
	hashes, err := json.Marshal(parsed(t, []byte(e.blocks["incremental"]))["hashes"])
	must(t, err)
	const start = `{"format":"qed-proof/v3","kind":"snapshot","vkey":null,"request":{},"head":`
	bare := start + strings.ReplaceAll(e.blocks["signedSnapshot"], "\n", "")
	covered := bare + "}\n" + fmt.Sprintf(`{"anchor":%s,"consistency":%s`, later, hashes)
	for _, c := range []struct {
		proof  string
		maxAge time.Duration
		code   string
	}{
		{bare, 0, "cosignatures-missing"},
		{covered, 0, ""},
		{covered, time.Hour, "head-stale"},
		{start + string(later), 7 * time.Second, ""},
		{start + string(later), 6 * time.Second, "head-stale"},
	} {
		_, err := Verifier{
			Trust:  "log " + e.log.String() + "\nwitness w " + e.witness.String() + "\nquorum w\n",
			MaxAge: c.maxAge,
			Now:    func() time.Time { return time.Unix(1_700_000_010, 0) },
		}.Snapshot([]byte(c.proof + "}\n"))
		wantCode(t, err, c.code)
	}
}

func TestFutureTime(t *testing.T) {
	c := clock{now: func() time.Time { return time.UnixMilli(0) }}
	must(t, c.checkAge(Snapshot{}, skewMillis, time.Second))
	wantCode(t, c.checkAge(Snapshot{}, skewMillis+1, time.Second), "head-stale")
	var cache cosignedCache
	cache.add(cosigned{time: skewMillis + 1}, c)
	cache.add(cosigned{time: 1}, c)
	earlier, _ := cache.around(0)
	equal(t, earlier.time, 1)
}

func TestQuorumTime(t *testing.T) {
	a, b, c := &verifierKey{}, &verifierKey{}, &verifierKey{}
	two := quorum{threshold: 2, members: []*quorum{{witness: a}, {witness: b}, {witness: c}}}
	equal(t, two.time([]signature{{a, 9}, {a, 8}}), -1)
	equal(t, two.time([]signature{{a, 9}, {b, 5}, {b, 2}, {c, 1}}), 5)
}
