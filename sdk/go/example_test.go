package qed_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	qed "example.org/qed/sdk/go"
)

// The examples need a log, so they are only compiled. examples/sdks has a program to run.
var (
	ctx   = context.Background()
	trail *qed.Client
)

func ExampleNew() {
	client, err := qed.New(qed.Config{
		Endpoints: []string{"http://127.0.0.1:8800"},
		Trust:     os.Getenv("QED_TRUST"), // the vkey that qed start prints
		APIKey:    os.Getenv("QED_API_KEY"),
	})
	if err != nil {
		log.Fatal(err)
	}
	trail = client // Create one client, and share it.
}

func ExampleClient_Record() {
	added, err := trail.Record(ctx, qed.AuditEvent{
		Action:  "order.refunded",
		Actor:   qed.Entity{ID: "usr_81"},
		Targets: []qed.Entity{{Type: "order", ID: "4711"}},
	}, qed.WithIdempotencyKey("acme/refund/4711"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("logged as version", added.Version)
}

func ExampleClient_Add() {
	added, err := trail.Add(ctx, []byte("invoice 7 sent"), qed.WithLabels("invoice:7"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("logged as version", added.Version)
}

func ExampleClient_AddBulk() {
	added, err := trail.AddBulk(ctx, []qed.Event{
		{Payload: []byte("invoice 7 sent"), Labels: []string{"invoice:7"}},
		{Payload: []byte("invoice 8 sent"), Labels: []string{"invoice:8"}},
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("logged as versions", added[0].Version, added[1].Version)
}

func ExampleClient_List() {
	last := int64(99)
	events, err := trail.List(ctx, qed.ListOptions{To: &last, Tenant: qed.Tenant{Name: "acme"}})
	if err != nil {
		log.Fatal(err)
	}
	for _, event := range events {
		fmt.Println(event.Version, event.PayloadStatus, string(event.Payload))
	}
}

func ExampleClient_QuickSearch() {
	matches, err := trail.QuickSearch(ctx, "outcome:failure", qed.QuickSearchOptions{Limit: 50})
	if err != nil {
		log.Fatal(err)
	}
	for _, event := range matches.Events {
		fmt.Println(event.Version, string(event.Payload))
	}
	fmt.Println(matches.Verdict().Status) // partial, because other matches may be missing
}

func ExampleClient_FindByLabel() {
	found, err := trail.FindByLabel(ctx, "invoice:7", qed.FindOptions{Order: qed.OrderAsc, Limit: 50})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the oldest", len(found.Events), "of", found.Count)
}

func ExampleClient_Membership() {
	membership, err := trail.Membership(ctx, []byte("invoice 7 sent"))
	if err != nil {
		log.Fatal(err)
	}
	if membership.Exists {
		fmt.Println("in the log since version", membership.Version)
	}
}

func ExampleClient_Incremental() {
	grown, err := trail.Incremental(ctx, 10, 20)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the log only grew from version", grown.Start, "to", grown.End)
}

func ExampleClient_CreateViewerToken() {
	token, err := trail.CreateViewerToken(ctx, qed.ViewerTokenOptions{Tenant: &qed.Tenant{Name: "acme"}})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(token.Link)
}

func ExampleClient_SetRetention() {
	plan, err := trail.SetRetention(ctx, qed.Tenant{Name: "acme"}, 365*24*time.Hour)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("new events are kept for", plan.Policy.Lifetime)
}
