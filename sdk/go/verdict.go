package qed

import "slices"

// The entries of Verdict.NotChecked.
const (
	tenantKeyNotChecked  = "tenant key"
	unlabelledNotChecked = "matching events that no rule or writer labelled, such as bulk actions"
)

// Verdict says what a result proves, and what it does not.
type Verdict struct {
	Status VerdictStatus
	// NotChecked lists what the result does not prove.
	NotChecked []string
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
	return Verdict{Status: unlessIncomplete(VerdictPartial, s.Incomplete)}
}

// Verdict covers the events that carry the labels, and not those that a label rule has left out: see
// [Client.FindByLabel]. It is partial for an empty trail under an unconfirmed tenant key, because a
// wrong tenant key would also find nothing.
func (r LabelResult) Verdict() Verdict {
	status := VerdictVerified
	if slices.Contains(r.notChecked, tenantKeyNotChecked) {
		status = VerdictPartial
	}
	return Verdict{
		Status:     unlessIncomplete(status, r.Incomplete),
		NotChecked: r.notChecked,
		// A log that links past an event hides it from Events and Count.
		ReliesOnIndex: IndexCompleteness,
		Payloads:      r.payloads,
	}
}

// Verdict is verified unless Incomplete is set.
func (a Added) Verdict() Verdict {
	return Verdict{Status: unlessIncomplete(VerdictVerified, a.Incomplete)}
}

// Verdict is verified for both inclusion and absence: see Exists.
func (m Membership) Verdict() Verdict {
	if m.Exists {
		return Verdict{Status: VerdictVerified, ReliesOnIndex: IndexFirstVersion}
	}
	return Verdict{Status: VerdictVerified, ReliesOnIndex: IndexAbsence}
}

// Verdict is always verified, because any other outcome is an error.
func (Incremental) Verdict() Verdict { return Verdict{Status: VerdictVerified} }

func unlessIncomplete(status VerdictStatus, incomplete error) VerdictStatus {
	if incomplete != nil {
		return VerdictIncomplete
	}
	return status
}
