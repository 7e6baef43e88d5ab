// A tour of the Go SDK. tour.js and tour.py take the same steps: see README.md.
package main

import (
	"context"
	"fmt"
	"os"

	qed "example.org/qed/sdk/go"
)

func main() {
	ctx := context.Background()

	// Connect. The API key is bound to a tenant, so every call is limited to that tenant.
	log := must(qed.New(qed.Config{
		Endpoints: []string{os.Getenv("QED_ENDPOINT")},
		Trust:     string(must(os.ReadFile(os.Getenv("QED_TRUST")))),
		APIKey:    os.Getenv("ACME_KEY"),
	}))

	// Record who did what. The idempotency key makes the call safe to repeat.
	recorded := must(log.Record(ctx,
		qed.AuditEvent{Action: "invoice.paid", Actor: qed.Entity{ID: "usr_81"}},
		qed.WithIdempotencyKey("acme/tour/paid"),
	))
	fmt.Println("recorded:", recorded.Version, recorded.Verdict().Status)

	// Append several payloads atomically, each with its labels.
	added := must(log.AddBulk(ctx, []qed.Event{
		{Payload: []byte("invoice 7 sent"), Labels: []string{"invoice:7"}},
		{Payload: []byte("invoice 8 sent"), Labels: []string{"invoice:8"}},
	}, qed.WithIdempotencyKey("acme/tour/sent")))
	first, last := added[0].Version, added[1].Version
	fmt.Println("added:", first, last)

	// List the trail, oldest first. An erased event stays in it, without its payload.
	for _, event := range must(log.List(ctx, qed.ListOptions{To: &last})) {
		fmt.Println("listed:", event.Version, event.PayloadStatus, len(event.Payload), "bytes")
	}

	// Let the node search. The matches are authentic, but others may be missing.
	matches := must(log.QuickSearch(ctx, "sent", qed.QuickSearchOptions{
		From: first, Order: qed.OrderAsc, Limit: 10,
	}))
	for _, event := range matches.Events {
		fmt.Println("matched:", event.Version, string(event.Payload))
	}
	fmt.Println("quick search:", matches.Verdict().Status)

	// Find the events with a label, and prove that none was skipped.
	found := must(log.FindByLabel(ctx, "invoice:7", qed.FindOptions{}))
	for _, event := range found.Events {
		fmt.Println("labelled:", event.Version, string(event.Payload))
	}
	fmt.Println("label query:", found.Count, found.Verdict().Status)

	// Show the codes of what that query did not check.
	for _, code := range found.Verdict().NotChecked {
		fmt.Println("not checked:", code)
	}

	// Prove that one payload is in the log, and that another is not.
	for _, payload := range []string{"invoice 8 sent", "invoice 9 sent"} {
		membership := must(log.Membership(ctx, []byte(payload)))
		if membership.Exists {
			fmt.Println("in the log:", payload, "at version", membership.Version)
		} else {
			fmt.Println("not in the log:", payload)
		}
	}

	// Prove that the log only grew between two versions.
	grown := must(log.Incremental(ctx, recorded.Version, last))
	fmt.Println("only grew:", grown.Start, grown.End, grown.Verdict().Status)
}

func must[T any](result T, err error) T {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	return result
}
