package qed

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"
)

// QED_PLANS is the public address of a log whose default lifetime is 90 days, its vkey, and a key
// with the scope application. QED_PLANS_ADMIN is its private address, with the scope admin. The
// default has a log-wide hold, a minimum age, and an extension that ends in 90 days.

const day = 24 * time.Hour

func customerWithEvent(t *testing.T, client *Client) Tenant {
	tenant := Tenant{Name: "go-" + randomKey()}
	_, err := client.Add(t.Context(), []byte("signed up"), WithTenant(tenant))
	must(t, err)
	return tenant
}

// planProxy passes each change of a plan to handle, whose `send` forwards it with these members added.
func planProxy(config Config, handle func(send func(added map[string]any) (*http.Response, error)) (*http.Response, error)) Config {
	config.HTTPClient = through(func(request *http.Request) (*http.Response, error) {
		if request.URL.Path != "/retention" {
			return http.DefaultTransport.RoundTrip(request)
		}
		var original map[string]any
		if err := json.NewDecoder(request.Body).Decode(&original); err != nil {
			return nil, err
		}
		return handle(func(added map[string]any) (*http.Response, error) {
			members := maps.Clone(original)
			maps.Copy(members, added)
			body, forwarded := encodeJSON(members), request.Clone(request.Context())
			forwarded.Body, forwarded.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
			return http.DefaultTransport.RoundTrip(forwarded)
		})
	})
	return config
}

type sendPlan = func(added map[string]any) (*http.Response, error)

func TestPlanIsSetByAnApplication(t *testing.T) {
	config := otherLog(t, "QED_PLANS")
	client := connect(t, config)
	tenant := customerWithEvent(t, client)
	raised, err := client.SetRetention(t.Context(), tenant, 365*day)
	must(t, err)
	equal(t, raised.Policy.Lifetime, 365*day)
	equal(t, raised.Verdict().Status, VerdictVerified)
	equal(t, time.Until(raised.Policy.KeepUntil).Round(day), 365*day)
	added, err := client.Add(t.Context(), []byte("upgraded"), WithTenant(tenant))
	must(t, err)
	equal(t, added.ExpiresAt.Sub(added.Time), 365*day)

	config.Tenant = tenant
	lowered, err := connect(t, config).SetRetention(t.Context(), Tenant{}, 90*day)
	must(t, err)
	equal(t, lowered.Policy, RetentionPolicy{90 * day, raised.Policy.KeepUntil})
	_, err = client.SetRetention(t.Context(), Tenant{Name: randomKey()}, 180*day)
	must(t, err)
}

func TestPlanIsRefused(t *testing.T) {
	client := connect(t, otherLog(t, "QED_PLANS"))
	tenant := Tenant{Name: randomKey()}
	for lifetime, code := range map[time.Duration]string{0: "forbidden", day: "forbidden", 365: "bad-request", -day: "bad-request"} {
		_, err := client.SetRetention(t.Context(), tenant, lifetime)
		wantCode(t, err, code)
	}
	_, err := client.SetRetention(t.Context(), Tenant{}, 365*day)
	wantCode(t, err, "bad-request")

	for range 20 {
		if _, err = client.SetRetention(t.Context(), tenant, 365*day); err != nil {
			break
		}
	}
	wantCode(t, err, "rate-limited")
	limit, _ := errors.AsType[*Error](err)
	equal(t, limit.RetryAfter > 0, true)
}

func TestPlanOfANewTenantDropsTheDefaultExtension(t *testing.T) {
	_, err := connect(t, otherLog(t, "QED_PLANS_ADMIN")).SetRetention(t.Context(), Tenant{Name: randomKey()}, 30*day)
	must(t, err)
}

func TestPlanThatAProxyAlters(t *testing.T) {
	config := otherLog(t, "QED_PLANS_ADMIN")
	client := connect(t, config)
	config.AllowIncomplete = true
	for name, value := range map[string]any{"lifetimeMs": (400 * day).Milliseconds(), "hold": true, "minimumAgeMs": 1, "tenant": "other", "confirmDeletion": true} {
		t.Run(name, func(t *testing.T) {
			tenant, lifetime := customerWithEvent(t, client), 365*day
			_, err := client.SetRetention(t.Context(), tenant, lifetime)
			must(t, err)
			if name == "confirmDeletion" {
				lifetime = 90 * day
				_, err = client.SetRetention(t.Context(), tenant, lifetime)
				wantCode(t, err, "confirmation-required")
			}
			altering := planProxy(config, func(send sendPlan) (*http.Response, error) { return send(map[string]any{name: value}) })
			_, err = connect(t, altering).SetRetention(t.Context(), tenant, lifetime)
			wantCode(t, err, "result-incomplete")
			equal(t, strings.Contains(err.Error(), "may be in effect"), true)
		})
	}
}

func TestPlanThatAProxyRepeats(t *testing.T) {
	config := otherLog(t, "QED_PLANS_ADMIN")
	for code, added := range map[string]map[string]any{"": nil, "result-incomplete": {"hold": true}} {
		repeating := planProxy(config, func(send sendPlan) (*http.Response, error) {
			first, err := send(nil)
			second, secondErr := send(added)
			must(t, errors.Join(err, secondErr))
			return first, second.Body.Close()
		})
		_, err := connect(t, repeating).SetRetention(t.Context(), Tenant{Name: randomKey()}, 365*day)
		wantCode(t, err, code)
	}
}

func TestPlanThatAProxyDrops(t *testing.T) {
	config, tenant := otherLog(t, "QED_PLANS"), Tenant{Name: randomKey()}
	earlier, err := connect(t, config).SetRetention(t.Context(), tenant, 365*day)
	must(t, err)
	for body, code := range map[string]string{`{"version":` + decimal(earlier.Version) + `}`: "result-incomplete", `{"version":0}`: "result-incomplete", `{}`: "server-failed"} {
		config.HTTPClient = intercept("/retention", new([]byte(body)))
		_, err = connect(t, config).SetRetention(t.Context(), tenant, 365*day)
		wantCode(t, err, code)
	}
}

func TestPlanIsNotSentAgainAfterALostResponse(t *testing.T) {
	requests := 0
	losing := planProxy(otherLog(t, "QED_PLANS"), func(sendPlan) (*http.Response, error) {
		requests++
		return nil, io.ErrUnexpectedEOF
	})
	_, err := connect(t, losing).SetRetention(t.Context(), Tenant{Name: randomKey()}, 365*day)
	wantCode(t, err, "outcome-unknown")
	equal(t, requests, 1)
}
