//go:build long

package suites

import "testing"

// TestSuitesKRaftBaseline shows which cases of TestSuitesKRaft also fail on three brokers of Apache Kafka.
func TestSuitesKRaftBaseline(t *testing.T) {
	r := newRunner(t, "apache-4.4.0,apache-4.4.0,apache-4.4.0")
	r.baseline = true
	r.test(t, "kgo", "librdkafka")
}

// TestSuitesKRaft runs suites on a mixed cluster under a controller of Apache Kafka.
func TestSuitesKRaft(t *testing.T) {
	newRunner(t, "barnabas,apache-4.4.0,apache-4.4.0").test(t, "kgo", "librdkafka")
}
