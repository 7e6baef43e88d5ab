package qed

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"
)

// QED_SEARCH is a node, its vkey and an admin key. Its log has a rule for "action". Versions 2 to 7
// are logins of acme, dated from January 6 down to January 1, 2020. The first four failed, the first
// has the label "mine", and the last is erased. Version 8 is a failed login of globex.

func searchConfig(t *testing.T) Config {
	config := otherLog(t, "QED_SEARCH")
	config.Tenant = Tenant{Name: "acme"}
	return config
}

// asking changes what the node is asked, so its response is genuine but for another request.
func asking(t *testing.T, changes map[string]any, apiKey string) *http.Client {
	return through(func(request *http.Request) (*http.Response, error) {
		if strings.HasPrefix(request.URL.Path, "/search") {
			var body map[string]any
			must(t, json.NewDecoder(request.Body).Decode(&body))
			maps.Copy(body, changes)
			maps.DeleteFunc(body, func(_ string, value any) bool { return value == nil })
			data := post("", body).body
			request.Body, request.ContentLength = io.NopCloser(bytes.NewReader(data)), int64(len(data))
			request.Header.Set("Api-Key", apiKey)
		}
		return http.DefaultTransport.RoundTrip(request)
	})
}

func searchAll(t *testing.T, config Config, options SearchOptions) (versions []int64) {
	t.Helper()
	for isFirst := true; isFirst || options.Cursor != ""; isFirst = false {
		found, err := connect(t, config).Search(context.Background(), "outcome:failure", options)
		must(t, err)
		for _, event := range found.Events {
			versions = append(versions, event.Version)
		}
		options.Cursor = found.Cursor
	}
	return versions
}

func TestSearch(t *testing.T) {
	config, ctx := searchConfig(t), context.Background()
	day := time.Date(2020, 1, 4, 0, 0, 0, 0, time.UTC)
	equal(t, searchAll(t, config, SearchOptions{Limit: 3}), []int64{5, 4, 3, 2})
	equal(t, searchAll(t, config, SearchOptions{Limit: 3, SortByTime: true}), []int64{2, 3, 4, 5})
	equal(t, searchAll(t, config, SearchOptions{Ascending: true, SearchScope: SearchScope{Until: day}}), []int64{4, 5})

	config.HTTPClient = asking(t, map[string]any{"limit": 1}, config.APIKey)
	found, err := connect(t, config).Search(ctx, "outcome:failure", SearchOptions{})
	must(t, err)
	equal(t, found.Unsearched, Unsearched{Erased: 1})
	equal(t, found.Events[1].EventTime.UTC(), day)

	config.Tenant = Tenant{}
	equal(t, searchAll(t, config, SearchOptions{SearchScope: SearchScope{AllTenants: true}}), []int64{8, 5, 4, 3, 2})
	_, err = connect(t, config).Search(ctx, "", SearchOptions{})
	wantCode(t, err, "tenant-required")
	config.Tenant = Tenant{Name: "acme", Key: make([]byte, 16)}
	_, err = connect(t, config).Search(ctx, "", SearchOptions{})
	wantCode(t, err, "tenant-unproven")
}

func TestEmptyTrail(t *testing.T) {
	ctx := context.Background()
	key, err := connect(t, searchConfig(t)).TenantKey(ctx, "acme")
	must(t, err)
	unused, err := connect(t, searchConfig(t)).TenantKey(ctx, "newco")
	must(t, err)
	for _, test := range []struct {
		log        string
		tenant     Tenant
		notChecked []string
	}{
		{"QED_SEARCH", Tenant{Name: "newco"}, nil},
		{"QED_SEARCH", Tenant{Name: "acme", Key: key}, nil},
		{"QED_SEARCH", Tenant{Name: "newco", Key: unused}, []string{"tenant key"}},
		{"QED_NO_TENANTS", Tenant{Name: "newco"}, nil},
	} {
		config := otherLog(t, test.log)
		config.Tenant = test.tenant
		found, err := connect(t, config).FindByLabel(ctx, "absent", FindOptions{})
		must(t, err)
		equal(t, found.NotChecked, test.notChecked)
		equal(t, found.Verdict() == VerdictPartial, test.notChecked != nil)
		page, err := connect(t, config).Search(ctx, "absent", SearchOptions{})
		must(t, err)
		equal(t, len(found.Events)+len(page.Events), 0)
	}
}

func TestSearchStats(t *testing.T) {
	options := StatsOptions{By: []string{"outcome"}, Top: 1, Buckets: 5, Fields: true}
	stats, err := connect(t, searchConfig(t)).SearchStats(context.Background(), "login", options)
	must(t, err)
	equal(t, stats.Count, 5)
	equal(t, stats.Verdict(), VerdictPartial)
	equal(t, stats.By["outcome"], TopValues{Values: []ValueCount{{"failure", 4}}, Other: 1})
	equal(t, stats.Histogram.Width, 24*time.Hour)
	equal(t, stats.Fields.Names[0], ValueCount{"action", 5})
}

func TestSearchRejectsEventsOutsideItsScope(t *testing.T) {
	config, ctx := searchConfig(t), context.Background()
	for _, changes := range []map[string]any{{"tenant": "globex"}, {"from": 0}, {"order": "asc"}, {"at": 7}} {
		config.HTTPClient = asking(t, changes, config.APIKey)
		_, err := connect(t, config).Search(ctx, "", SearchOptions{SearchScope: SearchScope{From: 3}})
		wantCode(t, err, "query-mismatch")
	}
	label := "mine"
	token, err := connect(t, config).CreateViewerToken(ctx, ViewerTokenOptions{Label: &label})
	must(t, err)
	viewer := Config{Endpoints: config.Endpoints, VKey: config.VKey, APIKey: token.Token}
	equal(t, searchAll(t, viewer, SearchOptions{}), []int64{2})
	viewer.HTTPClient = asking(t, nil, config.APIKey)
	_, err = connect(t, viewer).Search(ctx, "", SearchOptions{})
	wantCode(t, err, "query-mismatch")
}

func TestSearchRejectsAnswersToOtherRequests(t *testing.T) {
	config, ctx := searchConfig(t), context.Background()
	config.HTTPClient = asking(t, map[string]any{"limit": 3}, config.APIKey)
	_, err := connect(t, config).Search(ctx, "", SearchOptions{Limit: 2})
	wantCode(t, err, "query-mismatch")

	config.HTTPClient = asking(t, map[string]any{"proofs": false, "encoding": nil}, config.APIKey)
	_, err = connect(t, config).Search(ctx, "", SearchOptions{})
	wantCode(t, err, "proof-malformed")

	config.HTTPClient = asking(t, map[string]any{"at": 7}, config.APIKey)
	_, err = connect(t, config).SearchStats(ctx, "", StatsOptions{})
	wantCode(t, err, "query-mismatch")
}

func TestSearchWithoutAFullAnswer(t *testing.T) {
	config, ctx := searchConfig(t), context.Background()
	config.HTTPClient = rewrite("/search", func(body []byte) []byte {
		return bytes.Replace(body, []byte(`"withheld":0`), []byte(`"withheld":1`), 1)
	})
	found, err := connect(t, config).Search(ctx, "", SearchOptions{})
	wantCode(t, err, "payload-withheld")
	equal(t, len(found.Events), 5)
	equal(t, found.Verdict(), VerdictIncomplete)
}

func TestEmptyLabelResultNamesAMissingRule(t *testing.T) {
	found, err := connect(t, searchConfig(t)).FindByLabels(context.Background(), [][]string{{"action:logout", "outcome:failure", "plain"}}, FindOptions{})
	must(t, err)
	equal(t, len(found.Notes), 1)
	equal(t, strings.Contains(found.Notes[0], `"outcome"`), true)
}

func TestLabelResultNamesUnlabelledEvents(t *testing.T) {
	client := connect(t, searchConfig(t))
	for label, hasCaveat := range map[string]bool{"action:login": true, "plain": false, "qed:unparsed": false} {
		found, err := client.FindByLabel(context.Background(), label, FindOptions{})
		must(t, err)
		equal(t, strings.Contains(strings.Join(found.NotChecked, ";"), "bulk actions"), hasCaveat)
		equal(t, found.Verdict(), VerdictVerified)
	}
}
