package qed

import (
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"
)

// A policy defines whose cosignatures a checkpoint must carry. It is a file in the format of C2SP
// tlog-policy (docs/reference/spec.md, section 6).
type policy struct {
	logs      []*verifierKey
	witnesses []*verifierKey
	// quorum is nil if no cosignature is required.
	quorum *quorum
}

// quorum is one witness, or a group of which `threshold` members must have cosigned.
type quorum struct {
	witness   *verifierKey
	threshold int
	members   []*quorum
}

// time returns the latest time in seconds from which cosignatures satisfy the quorum, or -1.
func (q *quorum) time(signatures []signature) int64 {
	if q.witness != nil {
		latest := int64(-1)
		for _, one := range signatures {
			if one.key == q.witness {
				latest = max(latest, one.time)
			}
		}
		return latest
	}
	times := make([]int64, len(q.members))
	for i, member := range q.members {
		times[i] = member.time(signatures)
	}
	slices.Sort(times)
	return times[len(times)-q.threshold]
}

// parseTrust parses a log's vkey and an optional policy.
func parseTrust(vkey string, policyText []byte) (*verifierKey, *policy, error) {
	log, err := parseVkey(vkey)
	if err != nil {
		return nil, nil, err
	}
	if log.kind != logKey {
		return nil, nil, fail("key-malformed", "%s is the vkey of a cosigner, not of a log", log.name)
	}
	if policyText == nil {
		return log, &policy{}, nil
	}
	parsed, err := parsePolicy(string(policyText))
	// The policy may name a later key because this one was stolen.
	isLog := func(one *verifierKey) bool { return one.String() == log.String() }
	if err == nil && len(parsed.logs) > 0 && !slices.ContainsFunc(parsed.logs, isLog) {
		return nil, nil, fail("vkey-unknown", "the policy does not cover the log %s: use the vkey in its log line", log)
	}
	return log, parsed, err
}

const (
	policyCharsMax  = 262_144
	policyKeysMax   = 100
	policyGroupsMax = 100
)

func parsePolicy(text string) (*policy, error) {
	isControl := func(char rune) bool { return char < ' ' && char != '\n' && char != '\t' || char == 0x7f }
	if !utf8.ValidString(text) || utf8.RuneCountInString(text) > policyCharsMax || strings.ContainsFunc(text, isControl) {
		return nil, badPolicy("it is too long, or not valid text")
	}
	// A truncated file could require fewer cosignatures than intended.
	text, isWhole := strings.CutSuffix(text, "\n")
	if !isWhole {
		return nil, badPolicy("missing final newline")
	}
	draft := policyParser{names: map[string]*quorum{}, isMember: map[string]bool{}}
	for i, line := range strings.Split(text, "\n") {
		words := strings.FieldsFunc(line, func(char rune) bool { return char == ' ' || char == '\t' })
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		if why := draft.take(words[0], words[1:]); why != "" {
			return nil, badPolicy("line %d: %s", i+1, why)
		}
	}
	if !draft.hasQuorum {
		return nil, badPolicy("it has no quorum line")
	}
	return &draft.policy, nil
}

func badPolicy(format string, arguments ...any) error {
	return fail("option-malformed", "invalid policy: "+format, arguments...)
}

// policyParser holds the definitions parsed so far.
type policyParser struct {
	policy
	names     map[string]*quorum
	isMember  map[string]bool
	groups    int
	hasQuorum bool
}

// take parses one line and returns an error message, or "".
func (d *policyParser) take(keyword string, words []string) string {
	switch keyword {
	case "log":
		_, why := takeKey(&d.logs, logKey, words)
		return why
	case "witness":
		if len(words) == 0 || !d.isFree(words[0]) {
			return "the witness has a missing or duplicate name"
		}
		key, why := takeKey(&d.witnesses, cosignerKey, words[1:])
		d.names[words[0]] = &quorum{witness: key}
		return why
	case "group":
		return d.takeGroup(words)
	case "quorum":
		if d.hasQuorum || len(words) != 1 || words[0] != "none" && d.names[words[0]] == nil {
			return "it has to name one quorum, which is defined before"
		}
		d.hasQuorum, d.quorum = true, d.names[words[0]]
		return ""
	}
	return "expected log, witness, group or quorum"
}

func (d *policyParser) isFree(name string) bool { return name != "none" && d.names[name] == nil }

func takeKey(keys *[]*verifierKey, kind byte, words []string) (*verifierKey, string) {
	if len(words) != 1 && len(words) != 2 {
		return nil, "it needs a vkey, and at most a URL after it"
	}
	key, err := parseVkey(words[0])
	if err != nil {
		return nil, err.Error()
	}
	isSame := func(other *verifierKey) bool { return bytes.Equal(other.publicKey, key.publicKey) }
	if key.kind != kind || slices.ContainsFunc(*keys, isSame) || len(*keys) == policyKeysMax {
		return nil, "its key is of the wrong type, or a duplicate, or over the key limit"
	}
	*keys = append(*keys, key)
	return key, ""
}

func (d *policyParser) takeGroup(words []string) string {
	if len(words) < 3 || !d.isFree(words[0]) {
		return "it needs a unique name, a threshold and members"
	}
	d.groups++
	if d.groups > policyGroupsMax {
		return "there are too many groups"
	}
	group := &quorum{}
	for _, name := range words[2:] {
		member := d.names[name]
		if member == nil || d.isMember[name] {
			return "a member is not defined before, or is a member already"
		}
		d.isMember[name] = true
		group.members = append(group.members, member)
	}
	switch words[1] {
	case "any":
		group.threshold = 1
	case "all":
		group.threshold = len(group.members)
	default:
		threshold, ok := parseDecimal(words[1])
		if !ok || threshold < 1 || threshold > int64(len(group.members)) {
			return "it has an invalid threshold"
		}
		group.threshold = int(threshold)
	}
	d.names[words[0]] = group
	return ""
}
