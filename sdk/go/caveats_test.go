package qed

import "testing"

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
