package qed

import "slices"

// The entries of LabelResult.NotChecked.
const (
	tenantKeyNotChecked  = "tenant key"
	unlabelledNotChecked = "matching events that no rule or writer labelled, such as bulk actions"
)

// Verdict says how much of a result is proven, with the same meanings as in the command line and the
// other SDKs. A failed verification (FAILED) has no result: see [IsVerificationFailure].
type Verdict string

const (
	// VerdictVerified (OK) means that everything that was asked is proven.
	VerdictVerified Verdict = "verified"
	// VerdictPartial (PARTIAL) means that a check that is weaker by design has passed.
	VerdictPartial Verdict = "partial"
	// VerdictIncomplete (INCOMPLETE) means that what was asked could not be checked.
	VerdictIncomplete Verdict = "incomplete"
)

// Verdict is at best partial, because a node can omit a match, or miscount, unnoticed.
func (r SearchReport) Verdict() Verdict { return unlessIncomplete(VerdictPartial, r.Incomplete) }

// Verdict covers the events that carry the labels, and not those that a label rule has left out: see
// [Client.FindByLabel]. It is partial for an empty trail under an unconfirmed tenant key.
func (r LabelResult) Verdict() Verdict {
	if slices.Contains(r.NotChecked, tenantKeyNotChecked) {
		return unlessIncomplete(VerdictPartial, r.Incomplete)
	}
	return unlessIncomplete(VerdictVerified, r.Incomplete)
}

// Verdict is verified unless Incomplete is set.
func (a Added) Verdict() Verdict { return unlessIncomplete(VerdictVerified, a.Incomplete) }

func unlessIncomplete(verdict Verdict, incomplete error) Verdict {
	if incomplete != nil {
		return VerdictIncomplete
	}
	return verdict
}
