package main

import (
	"testing"

	"github.com/barnabas-broker/barnabas/tests/compat/internal/wire"
)

// A generated DescribeClientQuotas must not see the quotas that generated AlterClientQuotas requests set at the same time.
func TestQuotasOfSharedNamesAreLeftOut(t *testing.T) {
	entries := wire.List{}
	for _, name := range []string{"127.0.0.9", "", "run-0002-user", "run-0001-user"} {
		entity := (&wire.Struct{}).Set("EntityType", "client-id").Set("EntityName", name)
		entries = append(entries, (&wire.Struct{}).Set("Entity", wire.List{entity}))
	}
	s := newSymbols("run-0001")
	s.noSharedQuotas = true
	got := wire.At(s.normalise(48, (&wire.Struct{}).Set("Entries", entries)), "Entries").(wire.List)
	if len(got) != 1 {
		t.Errorf("got %s, want only the script's own entry", wire.Text(got))
	}
}
