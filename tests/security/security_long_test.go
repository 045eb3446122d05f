//go:build long

package security

import (
	"flag"
	"testing"
)

var rounds = flag.Int("rounds", 5, "TestCost: rounds of each load; TestRotation: how often ACLs change each way")

func TestSecurity(t *testing.T) {
	table, principals := rows()
	w := openWorld(t, principals)
	t.Run("clients", func(t *testing.T) {
		w.testClients(t, table, "kcat", "java-3.9.2", "java-4.3.1", "franz-go", "sarama", "kafkajs", "kafka-python-3.0",
			"java-2.8.2", "java-0.10.2.2")
	})
	t.Run("wire", func(t *testing.T) { w.testWire(t, table, principals) })
	if !w.kind.IsApache() {
		t.Run("configs", w.testConfigs)
		t.Run("tools", w.testTools)
	}
}
