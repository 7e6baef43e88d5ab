package qed

import (
	"bytes"
	"context"
	"encoding/json"
)

// Writes saved proofs (docs/reference/spec.md, section 9).

const proofFormat = "qed-proof/v3"

// proofHeader is the first line of a saved proof, and the only line of a head file.
type proofHeader struct {
	Format  string          `json:"format"`
	Kind    string          `json:"kind"`
	VKey    string          `json:"vkey"`
	Request map[string]any  `json:"request"`
	Head    *SignedSnapshot `json:"head"`
}

func (t *trust) proofHeader(kind string, request map[string]any, head SignedSnapshot) proofHeader {
	return proofHeader{proofFormat, kind, t.keyOf(head.Checkpoint).String(), request, &head}
}

type savedResponse struct {
	Response any `json:"response"`
	// further is a snapshot in the response, which the file must connect with the others.
	further *Snapshot
}

// savedProof writes the verified responses to a request.
func (c *Client) savedProof(ctx context.Context, kind string, request map[string]any, head SignedSnapshot, responses ...savedResponse) ([]byte, error) {
	lines, largest := []any{c.trust.proofHeader(kind, request, head)}, head.Snapshot
	for _, response := range responses {
		if lines = append(lines, response); response.further == nil {
			continue
		}
		hashes, err := c.consistencyProof(ctx, largest, *response.further)
		if err != nil {
			return nil, err
		}
		lines = append(lines, map[string]any{"consistency": hashes})
		_, largest = ordered(largest, *response.further)
	}
	for _, anchor := range c.anchors(head.Snapshot, largest) {
		hashes, err := c.consistencyProof(ctx, largest, anchor.Snapshot)
		if err != nil {
			return nil, err
		}
		lines = append(lines, map[string]any{"anchor": anchor, "consistency": hashes})
	}
	var file bytes.Buffer
	for _, line := range lines {
		if err := json.NewEncoder(&file).Encode(line); err != nil {
			return nil, err
		}
	}
	return file.Bytes(), nil
}

// anchors returns the cosigned snapshots that let a proof verify offline under the same quorum.
func (c *Client) anchors(head, largest Snapshot) (anchors []SignedSnapshot) {
	_, later := c.cosigned.around(largest.Version)
	if later.time != undated {
		anchors = append(anchors, later.SignedSnapshot)
	}
	if earlier, _ := c.cosigned.around(head.Version); earlier.time != undated && earlier.Snapshot != later.Snapshot {
		anchors = append(anchors, earlier.SignedSnapshot)
	}
	return anchors
}

func ordered(a, b Snapshot) (start, end Snapshot) {
	if b.Version < a.Version {
		return b, a
	}
	return a, b
}
