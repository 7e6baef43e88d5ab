package qed

import (
	"context"
	"os"
	"slices"
	"testing"
	"time"
)

func TestCaveats(t *testing.T) {
	for _, test := range []struct {
		result     interface{ Verdict() Verdict }
		notChecked []CaveatCode
	}{
		{Membership{}, []CaveatCode{CaveatLogIndex}},
		{LabelResult{payloads: map[PayloadStatus]int{PayloadErased: 1}}, []CaveatCode{CaveatLogIndex}},
		{LabelResult{payloads: map[PayloadStatus]int{PayloadExpired: 1}}, []CaveatCode{CaveatLogIndex, CaveatHoldsAndExtensions}},
		{QuickStatus{Unsearched: Unsearched{Erased: 1}}, []CaveatCode{CaveatQueryMatch}},
		{QuickStatus{Unsearched: Unsearched{Expired: 1}}, []CaveatCode{CaveatQueryMatch, CaveatHoldsAndExtensions}},
	} {
		equal(t, test.result.Verdict().NotChecked, test.notChecked)
	}
}

func TestEveryResultListsTheSkippedChecks(t *testing.T) {
	config, ctx := liveConfig(t), context.Background()
	policy, err := os.ReadFile(os.Getenv("QED_POLICY"))
	if err != nil {
		t.Skip("QED_POLICY is not set")
	}
	for _, isSkipped := range []bool{true, false} {
		if !isSkipped {
			config.Trust, config.MaxAge = string(policy), time.Hour
		}
		check := func(result interface{ Verdict() Verdict }, err error) {
			t.Helper()
			must(t, err)
			equal(t, slices.Contains(result.Verdict().NotChecked, CaveatWitnessQuorum), isSkipped)
			equal(t, slices.Contains(result.Verdict().NotChecked, CaveatFreshness), isSkipped)
		}
		client, verifier := connect(t, config), Verifier{Trust: config.Trust, MaxAge: config.MaxAge}
		label, payload := randomKey(), []byte("caveats")
		added, err := client.Add(ctx, payload, WithLabels(label))
		check(added, err)
		check(verifier.Receipt(proofOf(t, added), Event{Payload: payload}))
		member, err := client.Membership(ctx, payload)
		check(member, err)
		check(verifier.Membership(proofOf(t, member), payload))
		grown, err := client.Incremental(ctx, 0, added.Version)
		check(grown, err)
		check(verifier.Incremental(proofOf(t, grown)))
		found, err := client.FindByLabel(ctx, label, FindOptions{KeepProof: true})
		check(found, err)
		check(verifier.FindByLabel(proofOf(t, found), label, FindOptions{}))
		check(client.QuickSearch(ctx, "caveats", QuickSearchOptions{}))
		check(client.QuickSearchStats(ctx, "caveats", StatsOptions{}))
	}
}
