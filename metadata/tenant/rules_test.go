package tenant_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
	"github.com/barnabas-broker/barnabas/protocol"
)

func settingsOf(t testing.TB, overrides ...string) config.TenantSettings {
	t.Helper()
	c, err := config.Load(config.Options{Overrides: overrides, DefaultDataDir: "/data"})
	if err != nil {
		t.Fatal(err)
	}
	return config.TenantSettings{Current: func() *config.Config { return c }}
}

func TestWrongRulesAreRejectedWithTheReason(t *testing.T) {
	settings := settingsOf(t)
	for value, want := range map[string]string{
		"shop.":                                 "has no rule",
		"max.topics=3":                          "is not a prefix",
		"shop.* max.topics=3":                   "is not a prefix",
		"shop. max.topics=3,max.partitions=5":   "is not a prefix",
		"shop. max.topic=3":                     "the rules are min.replicas",
		"shop. max.topics":                      "whole number",
		"shop. max.topics=-1":                   "whole number",
		"shop. max.topics=3d":                   "whole number",
		"shop. max.stored.bytes=1.5GB":          "whole number",
		"shop. max.stored.bytes=9000000000TB":   "whole number",
		"shop. required=retention=1":            "no setting 'retention'",
		"shop. required=retention.ms":           "required=retention.ms=VALUE",
		"shop. required=preallocate=yes":        "'required=preallocate=yes'",
		"shop. locked=retention":                "no setting 'retention'",
		"shop. max.topics=3,shop. max.topics=4": "max.topics=3 already",
		"a.b max.topics=3,a_b min.replicas=2":   "cover the same topics",
		strings.Repeat(" ", 40_000):             "at most 32000",
	} {
		if _, err := tenant.Parse(value, settings); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.50q: %v, want %q", value, err, want)
		}
	}
}

func TestTopicHasTheRulesOfAllItsPrefixes(t *testing.T) {
	rules, err := tenant.Parse("* max.topics=9, shop. max.retention.ms=7d,\nshop.eu max.topics=2, shop. max.stored.bytes=2KB, _ max.topics=0",
		settingsOf(t, "barnabas.audit.topic=shop.audit"))
	if err != nil {
		t.Fatal(err)
	}
	if limits := rules.Tenants[1].Limits; limits[tenant.MaxRetentionMs] != 604_800_000 || limits[tenant.MaxStoredBytes] != 2048 {
		t.Errorf("limits of shop.: %v", limits)
	}
	for topic, want := range map[string][]string{
		"shop.eu.orders": {"shop.eu", "shop.", "*"}, "shop_eu": {"shop.eu", "shop.", "*"}, "shop.": {"shop.", "*"}, "shop": {"*"}, "shop-eu": {"*"},
		"__consumer_offsets": nil, "_schemas": nil, "shop.audit": nil, "..consumer.offsets": {"_", "*"},
	} {
		var got []string
		for _, each := range rules.Of(topic) {
			got = append(got, each.Prefix)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", topic, got, want)
		}
	}
	if full := rules.Full(map[string]int64{"shop.": 2047, "*": 1 << 50}); full != nil {
		t.Errorf("below the limit: %v", full.Rejection("shop.a"))
	}
	full := rules.Full(map[string]int64{"shop.": 2048})
	if !errors.Is(full.Rejection("shop.eu.orders"), protocol.ErrPolicyViolation) || full.Rejection("other") != nil {
		t.Errorf("at the limit: %v, and for another topic %v", full.Rejection("shop.eu.orders"), full.Rejection("other"))
	}
}

func TestRulesAndPolicyClassesInAFileStopTheStart(t *testing.T) {
	for setting, want := range map[string]string{
		tenant.RulesKey + "=shop. max.topics=1":        "barnabas config set cluster",
		"create.topic.policy.class.name=com.example.P": "docs/guides/tenants.md",
		"alter.config.policy.class.name=com.example.P": "docs/guides/tenants.md",
	} {
		if _, err := config.Load(config.Options{Overrides: []string{setting}, DefaultDataDir: "/data"}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", setting, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("* max.topics=1,shop. locked=cleanup.policy max.stored.bytes=3GB")
	settings := settingsOf(f)
	f.Fuzz(func(t *testing.T, value string) {
		rules, _ := tenant.Parse(value, settings)
		for _, each := range rules.Of("shop.orders") {
			for limit, n := range each.Limits {
				if n < 0 {
					t.Errorf("%s=%d", limit, n)
				}
			}
		}
	})
}
