//go:build peers

package registry_test

import (
	"os"
	"os/exec"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

func TestConfluentsPythonSerializer(t *testing.T) {
	tools.Need(t, "python3", "pip")
	cache := peers.CacheFor(t)
	libs, err := cache.SchemaClient()
	if err != nil {
		t.Fatal(err)
	}
	b := brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule `+
			`required user_bob="bob-secret" user_carl="carl-secret";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "barnabas.http.listeners=HTTP://127.0.0.1:0")
	const topic, group, read, write, create = 2, 3, 3, 4, 5
	allow(t, b, "User:bob", topic, "orders", read)
	allow(t, b, "User:bob", topic, "orders", write)
	allow(t, b, "User:bob", topic, "orders", create)
	allow(t, b, "User:bob", group, "none", read)
	allow(t, b, "User:bob", topic, "invoices", write)
	cmd := exec.CommandContext(t.Context(), "python3", "testdata/serialize.py", b.Address(), "http://"+b.Address("HTTP"))
	cmd.Env = append(os.Environ(), "PYTHONPATH="+libs)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
