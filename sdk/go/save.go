package qed

import (
	"context"
	"encoding/json"
)

// Writes saved proofs (docs/reference/spec.md, section 9).

const proofFormat = "qed-proof/v2"

// savedProof completes a proof about an accepted snapshot.
func (c *Client) savedProof(ctx context.Context, kind string, state Snapshot, fields map[string]any) (json.RawMessage, error) {
	if err := c.addQuorum(ctx, fields, state); err != nil {
		return nil, err
	}
	fields["format"], fields["kind"], fields["vkey"] = proofFormat, kind, c.head.log.String()
	return json.Marshal(fields)
}

// addQuorum adds the cosigned snapshots that let a proof verify offline under the same policy.
func (c *Client) addQuorum(ctx context.Context, fields map[string]any, state Snapshot) error {
	if c.policy.quorum == nil {
		return nil
	}
	earlier, later := c.cosigned.around(state.Version)
	quorum, err := c.linked(ctx, later.SignedSnapshot, state)
	if err != nil {
		return err
	}
	fields["quorum"], quorum["earlier"] = quorum, nil
	if c.maxAge != 0 && earlier.time != undated && earlier.Snapshot != later.Snapshot {
		quorum["earlier"], err = c.linked(ctx, earlier.SignedSnapshot, state)
	}
	return err
}

func (c *Client) linked(ctx context.Context, signed SignedSnapshot, state Snapshot) (map[string]any, error) {
	start, end := ordered(state, signed.Snapshot)
	proof, err := c.consistencyProof(ctx, start, end)
	return map[string]any{"signedSnapshot": signed, "incremental": proof}, err
}

func ordered(a, b Snapshot) (start, end Snapshot) {
	if b.Version < a.Version {
		return b, a
	}
	return a, b
}

type savedPage struct {
	Response  any            `json:"response"`
	Extension map[string]any `json:"extension"`
	erasures  *erasuresProof
}

func (c *Client) savedQuery(ctx context.Context, run *queryRun, pages []savedPage, pinned Snapshot) (json.RawMessage, error) {
	largest := pinned
	for i, page := range pages {
		if page.erasures == nil || page.erasures.signed.Snapshot == pinned {
			continue
		}
		start, end := ordered(largest, page.erasures.signed.Snapshot)
		proof, err := c.consistencyProof(ctx, start, end)
		if err != nil {
			return nil, err
		}
		largest, pages[i].Extension = end, map[string]any{"incremental": proof}
		if err := c.addQuorum(ctx, pages[i].Extension, page.erasures.signed.Snapshot); err != nil {
			return nil, err
		}
	}
	query := run.first.scope()
	query["labels"] = append([][]string{}, run.clauses...)
	query["tenant"], query["limit"] = run.first.tenant, unless(run.limit, numberMax)
	return c.savedProof(ctx, "label", pinned, map[string]any{"request": query, "pages": pages})
}
