package qed

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

// QED_FIELDS has a node, its vkey and the cases of testutils/fixtures/field-queries.ts.
func TestFields(t *testing.T) {
	log := strings.SplitN(os.Getenv("QED_FIELDS"), " ", 3)
	if len(log) < 3 {
		t.Skip("QED_FIELDS is not set")
	}
	var cases struct {
		Queries []struct {
			Key, Gap                                string
			Labels                                  [][]string
			First, Last, Count, Unparsed, Unindexed int64
			Dates                                   []DateRange
			LabelsMissing                           int
		}
		Dates []struct {
			First, Last string
			Labels      []string
		}
	}
	must(t, json.Unmarshal([]byte(log[2]), &cases))
	for i, c := range cases.Queries {
		client := connect(t, Config{Endpoints: log[:1], VKey: log[1], APIKey: c.Key})
		found, err := client.Query(context.Background(), c.Labels, FindOptions{From: c.First, Before: c.Last + 1, Dates: c.Dates})
		if c.Gap == "" {
			must(t, err)
		} else if CodeOf(err) != "field-incomplete" || !strings.Contains(err.Error(), c.Gap) {
			t.Fatalf("query %d: %v", i, err)
		}
		if found.Count != c.Count || found.Coverage.Unparsed != c.Unparsed || found.Coverage.Unindexed != c.Unindexed {
			t.Errorf("query %d: count %d, %+v", i, found.Count, found.Coverage)
		}
		if missing := found.LabelsMissing(); missing != c.LabelsMissing {
			t.Errorf("query %d: %d events lack label names", i, missing)
		}
		code := CodeOf(err)
		client = connect(t, Config{Endpoints: log[:1], VKey: log[1], APIKey: c.Key, AllowIncomplete: true})
		found, err = client.Query(context.Background(), c.Labels, FindOptions{From: c.First, Before: c.Last + 1, Dates: c.Dates})
		must(t, err)
		equal(t, CodeOf(found.Incomplete), code)
	}
	for _, c := range cases.Dates {
		if labels, err := (DateRange{"d", c.First, c.Last}).labels(); !slices.Equal(labels, c.Labels) {
			t.Errorf("from %s: %v, %v", c.First, labels, err)
		}
	}
}

func TestFieldsCoverOnlyTheirTimeRange(t *testing.T) {
	log := strings.SplitN(os.Getenv("QED_FIELDS"), " ", 3)
	if len(log) < 3 {
		t.Skip("QED_FIELDS is not set")
	}
	client := connect(t, Config{Endpoints: log[:1], VKey: log[1], APIKey: "admin"})
	event, err := client.Event(context.Background(), 2)
	must(t, err)
	// Version 0 matches, but precedes the rule.
	found, err := client.Find(context.Background(), "a:1", FindOptions{Since: event.Time, Until: event.Time})
	must(t, err)
	if found.From != 1 || found.To != 3 {
		t.Errorf("versions %d to %d", found.From, found.To)
	}
}

func TestUnknownSystemLabel(t *testing.T) {
	if _, err := (Verifier{}).Find(nil, "qed:erasures", FindOptions{}); CodeOf(err) != "option-malformed" {
		t.Error(err)
	}
}

func TestSavedProofRejectsDates(t *testing.T) {
	_, err := Verifier{}.Query(nil, nil, FindOptions{Dates: []DateRange{{"d", "2024-01-01", "2024-01-01"}}})
	if CodeOf(err) != "bad-request" || !strings.Contains(err.Error(), "date rules") {
		t.Error(err)
	}
}

func TestInvalidDates(t *testing.T) {
	for _, first := range []string{"2023-02-29", "2025-01-01", "1900-01-01"} {
		if _, err := (DateRange{"d", first, "2024-01-01"}).labels(); err == nil {
			t.Errorf("%s is accepted", first)
		}
	}
}
