//go:build peers

package kerberos

import (
	"os"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// kafkaLibs returns the folder of Apache Kafka's jars, or skips the test.
func kafkaLibs(t *testing.T) string {
	t.Helper()
	libs := os.Getenv("BARNABAS_KAFKA_LIBS")
	if libs == "" {
		t.Skip("BARNABAS_KAFKA_LIBS does not name a folder with Apache Kafka's jars")
	}
	tools.Need(t, "java")
	return libs
}
