package qed

import (
	"context"
	"time"
)

// StatsOptions are all optional.
type StatsOptions struct {
	SearchScope
	// By lists up to 16 fields whose most frequent values to count.
	By []string
	// Top is the number of values for each field. The default is 10.
	Top int
	// Buckets requests a histogram with at most this many buckets, from 2 to 1,000.
	Buckets int
	// Fields requests the field names of the scope.
	Fields bool
}

// QuickStats are figures that a node reports. None of them is proven.
type QuickStats struct {
	// Count is the number of matches.
	Count int64
	// By has an element for each field of StatsOptions.By.
	By map[string]TopValues
	// Histogram and Fields are nil unless requested.
	Histogram *Histogram
	Fields    *FieldNames
	QuickStatus
}

// ValueCount is a value or field name, and the number of events that have it.
type ValueCount struct {
	Value string
	Count int64
}

// TopValues are the values of one field among the matches.
type TopValues struct {
	// Values has the most frequent first.
	Values []ValueCount
	// Other counts the occurrences of unlisted values, and Missing the matches without a value.
	Other, Missing int64
	// IsApproximate reports that there were too many values: counts may be too low, and values absent.
	IsApproximate bool
}

// Histogram counts the matches by time.
type Histogram struct {
	Width time.Duration
	// Buckets has the oldest first.
	Buckets []Bucket
}

// Bucket is one interval of a Histogram.
type Bucket struct {
	Start time.Time
	Count int64
}

// FieldNames are the fields of the scope's events, whether or not these match.
type FieldNames struct {
	// Names has the most frequent first.
	Names []ValueCount
	// IsTruncated reports whether there are more.
	IsTruncated bool
}

// statsItemsMax bounds every list of a response.
const statsItemsMax = 10_000

// QuickSearchStats lets the node count the matches of a query, also by field and by time. Nothing
// proves these figures: for a proven count, use FindByLabel or `qed search --count`.
//
// With the code payload-withheld, it returns both a result and an error.
func (c *Client) QuickSearchStats(ctx context.Context, query string, options StatsOptions) (*QuickStats, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	search, err := c.beginSearch(ctx, query, options.SearchScope)
	if err != nil {
		return nil, err
	}
	response, err := search.ask(ctx, "/search/stats", map[string]any{
		"by": append([]string{}, options.By...), "top": unless(options.Top, 0),
		"buckets": unless(options.Buckets, 0), "fields": options.Fields,
	})
	if err != nil {
		return nil, err
	}
	r := reader{}
	stats := r.searchStats(response, options)
	if r.err != nil {
		return nil, r.err
	}
	if stats.SnapshotVersion != search.at {
		return nil, fail("query-mismatch", "the node returned the statistics of another snapshot")
	}
	stats.skipped = skippedChecks(c.trust, c.maxAge)
	stats.Incomplete = stats.Unsearched.incomplete(c.clock)
	return stats, requireComplete(stats.Incomplete, c.allowIncomplete)
}

func (r *reader) searchStats(value any, options StatsOptions) *QuickStats {
	object, report := r.searchResponse(value, "count", "by", "histogram", "fields")
	stats := &QuickStats{Count: r.number(object["count"]), By: map[string]TopValues{}, QuickStatus: report}
	by, _ := object["by"].(map[string]any)
	for _, field := range options.By {
		top := r.fields(by[field], "values", "other", "missing", "isApproximate")
		stats.By[field] = TopValues{
			r.valueCounts(top["values"], "value"), r.number(top["other"]), r.number(top["missing"]), r.boolean(top["isApproximate"]),
		}
	}
	if options.Buckets != 0 {
		histogram := r.fields(object["histogram"], "widthMs", "buckets")
		// Sub saturates, whereas a multiplication would overflow after 292 years.
		width := time.UnixMilli(r.number(histogram["widthMs"])).Sub(time.UnixMilli(0))
		stats.Histogram = &Histogram{width, listOf(r, histogram["buckets"], statsItemsMax, func(value any) Bucket {
			bucket := r.fields(value, "start", "count")
			return Bucket{r.eventTime(bucket["start"]), r.number(bucket["count"])}
		})}
	}
	if options.Fields {
		fields := r.fields(object["fields"], "names", "isTruncated")
		stats.Fields = &FieldNames{r.valueCounts(fields["names"], "name"), r.boolean(fields["isTruncated"])}
	}
	return stats
}

func (r *reader) valueCounts(value any, name string) []ValueCount {
	return listOf(r, value, statsItemsMax, func(value any) ValueCount {
		object := r.fields(value, name, "count")
		return ValueCount{r.text(object[name]), r.number(object["count"])}
	})
}
