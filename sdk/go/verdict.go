package qed

import "slices"

// Verdict says what a result proves, and what it does not.
type Verdict struct {
	Status VerdictStatus
	// NotChecked has the codes of what the result does not cover.
	NotChecked []CaveatCode
	// ReliesOnIndex is the part of the result that relies on the log's index, if any.
	ReliesOnIndex IndexClaim
	// Payloads counts the events of a label query by their PayloadStatus.
	Payloads map[PayloadStatus]int
}

// VerdictStatus says how much is proven, with the same meanings as in the command line and the
// other SDKs. A failed verification (FAILED) has no result: see [IsVerificationFailure].
type VerdictStatus string

const (
	// VerdictVerified (OK) means that everything that was asked is proven.
	VerdictVerified VerdictStatus = "verified"
	// VerdictPartial (PARTIAL) means that a check that is weaker by design has passed.
	VerdictPartial VerdictStatus = "partial"
	// VerdictIncomplete (INCOMPLETE) means that what was asked could not be checked.
	VerdictIncomplete VerdictStatus = "incomplete"
)

// Verdict is at best partial, because a node can omit a match, or miscount, unnoticed.
func (s QuickStatus) Verdict() Verdict {
	notChecked := append(slices.Clone(s.skipped), CaveatQueryMatch)
	if s.Unsearched.Expired > 0 {
		notChecked = append(notChecked, CaveatHoldsAndExtensions)
	}
	return Verdict{Status: unlessIncomplete(VerdictPartial, s.Incomplete), NotChecked: notChecked}
}

// Verdict covers the events that carry the labels, and not those that a label rule has left out: see
// [Client.FindByLabel]. It is partial for an empty trail under an unconfirmed tenant key, because a
// wrong tenant key would also find nothing.
func (r LabelResult) Verdict() Verdict {
	status := VerdictVerified
	if slices.Contains(r.notChecked, CaveatTenantKey) {
		status = VerdictPartial
	}
	notChecked := slices.Concat(r.skipped, []CaveatCode{CaveatLogIndex}, r.notChecked)
	if r.payloads[PayloadExpired] > 0 {
		notChecked = append(notChecked, CaveatHoldsAndExtensions)
	}
	return Verdict{
		Status:     unlessIncomplete(status, r.Incomplete),
		NotChecked: notChecked,
		// A log that links past an event hides it from Events and Count.
		ReliesOnIndex: IndexCompleteness,
		Payloads:      r.payloads,
	}
}

// Verdict is verified unless Incomplete is set.
func (a Added) Verdict() Verdict {
	return Verdict{Status: unlessIncomplete(VerdictVerified, a.Incomplete), NotChecked: slices.Clone(a.skipped)}
}

// Verdict is verified for both inclusion and absence: see Exists.
// An absence is only partial while no event confirms the tenant key.
func (m Membership) Verdict() Verdict {
	claim := IndexAbsence
	if m.Exists {
		claim = IndexFirstVersion
	}
	verdict := Verdict{Status: VerdictVerified, NotChecked: append(slices.Clone(m.skipped), CaveatLogIndex), ReliesOnIndex: claim}
	if m.isKeyUnconfirmed {
		verdict.Status = VerdictPartial
		verdict.NotChecked = append(verdict.NotChecked, CaveatTenantKey)
	}
	return verdict
}

// Verdict is always verified, because any other outcome is an error.
func (i Incremental) Verdict() Verdict {
	return Verdict{Status: VerdictVerified, NotChecked: slices.Clone(i.skipped)}
}

// Verdict is always verified, because any other outcome is an error.
func (r LoggedRetention) Verdict() Verdict {
	return Verdict{Status: VerdictVerified, NotChecked: append(slices.Clone(r.skipped), CaveatLogIndex), ReliesOnIndex: IndexCompleteness}
}

func unlessIncomplete(status VerdictStatus, incomplete error) VerdictStatus {
	if incomplete != nil {
		return VerdictIncomplete
	}
	return status
}
