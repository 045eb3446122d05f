package rest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

func setQuota(t *testing.T, b *brokertest.Broker, user, key string, value float64) {
	t.Helper()
	results, err := inspect.Store(b).AlterClientQuotas(t.Context(), []metadata.QuotaAlteration{{
		Entity: []metadata.QuotaComponent{{Type: "user", Name: &user}}, Changes: []metadata.QuotaChange{{Key: key, Value: value}}}}, false)
	if err != nil || results[0].Err != nil {
		t.Fatal(err, results)
	}
}

// untilThrottled repeats a request until the broker has throttled a user for a quota.
func untilThrottled(t *testing.T, b *brokertest.Broker, user string, kind quota.Kind, request func()) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("%s to be throttled for %v", user, kind), func() bool {
		for _, u := range inspect.Broker(b).Quotas.Usages(time.Now()) {
			if u.Kind == kind && u.Entity.User.Name == user && u.Throttled > 0 {
				return true
			}
		}
		request()
		return false
	}, testkit.Every(0))
}

func TestQuotasApplyOverHTTP(t *testing.T) {
	b, _, alice, bob := guarded(t)
	admin := caller{t: t, url: alice.url, user: "admin", pass: "a"}
	setQuota(t, b, "admin", "producer_byte_rate", 10_000)
	untilThrottled(t, b, "admin", quota.Produce, func() {
		admin.do("POST", "/topics/orders", jsonV2, `{"records":[{"value":"`+strings.Repeat("a", 60_000)+`"}]}`, 200, `"error":null`)
	})
	setQuota(t, b, "alice", "consumer_byte_rate", 1000)
	instance := alice.assigned("billing")
	untilThrottled(t, b, "alice", quota.Fetch, func() { alice.do("GET", instance+"/records?timeout=100", binaryV2, "", 200, "[") })
	setQuota(t, b, "bob", "request_percentage", 0.001)
	untilThrottled(t, b, "bob", quota.Request, func() { bob.do("GET", "/subjects", "application/json", "", 200, "[]") })
}
