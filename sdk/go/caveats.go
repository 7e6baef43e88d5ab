package qed

import "time"

// CaveatCode names something that was not checked. The codes are stable, and the same as in the
// command line and the other SDKs. docs/reference/caveats.md says how to close each gap.
type CaveatCode string

const (
	// CaveatWitnessQuorum means that Trust requires no witnesses, so others could see another history.
	CaveatWitnessQuorum CaveatCode = "witness-quorum"
	// CaveatFreshness means that MaxAge is not set, so newer events may exist.
	CaveatFreshness CaveatCode = "freshness"
	// CaveatLogIndex means that Verdict.ReliesOnIndex is true only if the log built its index
	// correctly.
	CaveatLogIndex CaveatCode = "log-index"
	// CaveatTenantKey means that the result is empty, and no event confirms Tenant.Key or that of a
	// bound credential yet. A wrong tenant key would also find nothing.
	CaveatTenantKey CaveatCode = "tenant-key"
	// CaveatUnlabelledEvents means that matching events, such as bulk actions, can lack a label
	// name:value. See [Client.FindByLabel].
	CaveatUnlabelledEvents CaveatCode = "unlabelled-events"
	// CaveatQueryMatch means that only the node says that the events of a quick search match its
	// query.
	CaveatQueryMatch CaveatCode = "query-match"
	// CaveatHoldsAndExtensions means that a legal hold or a longer lifetime may still require a
	// payload that is reported as expired.
	CaveatHoldsAndExtensions CaveatCode = "holds-and-extensions"
)

// skippedChecks returns the codes of the optional checks that a configuration does not require.
func skippedChecks(trust *trust, maxAge time.Duration) (codes []CaveatCode) {
	if trust.quorum == nil {
		codes = append(codes, CaveatWitnessQuorum)
	}
	if maxAge == 0 {
		codes = append(codes, CaveatFreshness)
	}
	return codes
}
