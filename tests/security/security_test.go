//go:build peers

// Package security runs real Kafka clients through every authentication mechanism, on
// plaintext and TLS, against one broker with ACLs, and shows what must not get in.
//
//	go test -count=1 -tags peers ./tests/security
//	go test -count=1 -tags peers,long -timeout 1h ./tests/security -run 'TestSecurity$/clients/kcat/PLAIN'
//	go test -count=1 -tags peers,long -timeout 1h ./tests/security -run 'TestSecurity$' -broker apache-3.9.2
//
// A row is one mechanism on one listener. For each row, each client produces and consumes in a group, is denied another
// principal's topic and group, and is rejected with wrong credentials. Raw connections check the error codes and messages.
// The KDC is MIT's, the OpenID Connect issuer is our own over HTTPS, and the keys come from openssl and keytool.
package security

import (
	"flag"
	"slices"
	"testing"
)

var brokerKind = flag.String("broker", "barnabas", "the broker to start: barnabas, apache-3.9.2, apache-4.3.1")

func TestSecuritySample(t *testing.T) {
	table, principals := rows()
	w := openWorld(t, principals)
	sample := slices.DeleteFunc(slices.Clone(table), func(r *row) bool { return !r.short })
	t.Run("clients", func(t *testing.T) { w.testClients(t, sample, "kcat", "java-3.9.2", "franz-go") })
	t.Run("wire", func(t *testing.T) { w.testWire(t, table, principals) })
}

// runCase runs a subtest that fails if check returns an error.
func runCase(t *testing.T, name string, check func() error) {
	t.Run(name, func(t *testing.T) {
		if err := check(); err != nil {
			t.Fatal(err)
		}
	})
}
