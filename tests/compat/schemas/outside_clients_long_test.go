//go:build long

package schemas

import (
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/schema/serde"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// The packages of these clients do not contain their test suites, so the programs in testdata make the calls of those suites.
func TestOutsideRegistryClients(t *testing.T) {
	url, cache := urlOf(startBroker(t, false).port), peers.CacheFor(t)
	t.Run("python-schema-registry-client", func(t *testing.T) {
		dir, err := cache.PythonRegistryClient()
		check(t, err)
		run(t, nil, "PYTHONPATH="+dir, "python3", "testdata/registry_client.py", url, avroOrder, jsonOrder)
	})
	t.Run("kafkajs", func(t *testing.T) {
		dir, err := cache.NodeSchemaClients()
		check(t, err)
		run(t, nil, "NODE_PATH="+filepath.Join(dir, "node_modules"), "node", "testdata/registry_client.js", url)
	})
}

// Python writes each order to its topic and to another one, and reads it with a new client of the registry. All topics check
// schemas. It prints the format, the id that it has read from the order, and the errors of both writes.
func TestOutsideGUIDsInHeaders(t *testing.T) {
	b := startBroker(t, false)
	var want []string
	for _, topic := range slices.Concat(formats, []string{"other"}) {
		b.createTopic(t, topic, 1, map[string]*string{"confluent.value.schema.validation": new("true")})
		want = append(want, fmt.Sprint(topic, " 7 None INVALID_RECORD"))
	}
	dir, err := peers.CacheFor(t).SchemaClient()
	check(t, err)
	got := run(t, nil, "PYTHONPATH="+dir, "python3", "testdata/headers.py", urlOf(b.port), b.Addr, avroOrder, jsonOrder)
	if want = want[:len(formats)]; !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ConsumeTopics(formats...))
	check(t, err)
	defer consumer.Close()
	schemas := serde.NewSchemas(registryAt(t, b.port))
	for left := len(formats); left > 0; {
		fetches := consumer.PollFetches(t.Context())
		check(t, fetches.Err())
		for _, r := range fetches.Records() {
			left--
			value := serde.ValueOf(r)
			if text, _, err := schemas.Decode(t.Context(), value, serde.MaxBytes); string(text) != order || value.Schema.GUID == "" {
				t.Errorf("%s: schema %s, %s, %v", r.Topic, value.Schema, text, err)
			}
		}
	}
}

// Python counts the entry of a map among the nested messages. So the text that is stored for its descriptor has to keep the entry.
func TestOutsideMessagesAfterAMap(t *testing.T) {
	b := startBroker(t, false)
	dir, err := peers.CacheFor(t).SchemaClient()
	check(t, err)
	written := run(t, nil, "PYTHONPATH="+dir, "python3", "testdata/nested.py", urlOf(b.port))
	schemas := serde.NewSchemas(registryAt(t, b.port))
	for i, want := range []string{`{"a":7}`, `{"b":7}`} {
		data, err := hex.DecodeString(written[i])
		check(t, err)
		if text, _, err := schemas.Decode(t.Context(), serde.ValueOf(&kgo.Record{Topic: "nested", Value: data}), serde.MaxBytes); string(text) != want {
			t.Errorf("%x: got %s, %v, want %s", data, text, err, want)
		}
	}
}
