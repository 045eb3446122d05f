package cli

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/cli/migrate/kraft"
)

func TestMigrationPlanIsPrinted(t *testing.T) {
	plan := kraft.Plan{
		Controllers: []int32{11, 12, 13},
		Brokers:     []kraft.PlannedBroker{{ID: 2, Program: "Apache Kafka 4.4", Listeners: "CLIENTS:SASL_SSL"}},
		Differences: []string{"a difference"},
		Steps:       []string{"1. a step"},
		Next:        kraft.Verdict{Step: "replace broker 2", Go: true},
	}
	var out strings.Builder
	writeMigrationPlan(&out, plan)
	for _, want := range []string{"controllers 11,12,13", "Apache Kafka 4.4", "CLIENTS:SASL_SSL", "a difference", "1. a step", "\nGo: replace broker 2\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, &out)
		}
	}
}
