package share

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata/tenant"
)

// The context has no metadata: the name is rejected before the topic is looked up or created.
func TestProtectedTopicIsNoDeadLetterQueue(t *testing.T) {
	c, err := config.Load(config.Options{DefaultDataDir: "/data"})
	if err != nil {
		t.Fatal(err)
	}
	h := &Handlers{Context: &request.Context{
		Config: func() *config.Config { return c },
		ACLs:   acl.NewStandardAuthorizer(acl.Options{ProtectedTopics: []string{"dlq.audit"}}),
	}}
	if _, err := h.deadLetterQueue(t.Context(), "workers", "dlq.audit", false); err == nil || !strings.Contains(err.Error(), "its own data") {
		t.Errorf("the error is %v", err)
	}
}

func TestFullTenantTakesNoDeadLetters(t *testing.T) {
	c, err := config.Load(config.Options{DefaultDataDir: "/data"})
	if err != nil {
		t.Fatal(err)
	}
	h := &Handlers{Context: &request.Context{Config: func() *config.Config { return c }}}
	rules, err := tenant.Parse("dlq.shop. max.stored.bytes=10", config.TenantSettings{Current: h.Config})
	if err != nil {
		t.Fatal(err)
	}
	h.FullTenants.Store(rules.Full(map[string]int64{"dlq.shop.": 10}))
	if _, err := h.deadLetterQueue(t.Context(), "workers", "dlq.shop.jobs", false); err == nil || !strings.Contains(err.Error(), "max.stored.bytes=10") {
		t.Errorf("the error is %v", err)
	}
}
