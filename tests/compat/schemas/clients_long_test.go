//go:build long

package schemas

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/schema/serde"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// order is what all clients write.
const order = `{"id":7,"note":"a"}`

var formats = []string{"avro", "json", "protobuf"}

// Each client gets the registry's URL, the prefix of its topics and the three schemas. For each format it writes the order as
// bob, reads it with another connection, and tries both as carl, a user without permissions. It prints a line: the format, the data in
// hex, the id that it has read from the order, and the statuses of carl's two attempts.
func TestSerializers(t *testing.T) {
	b, cache := startBroker(t, true), peers.CacheFor(t)
	_, err := kadm.NewClient(b.client).CreateACLs(t.Context(), kadm.NewACLs().Topics("orders-").Allow("User:bob").AllowHosts("*").
		Operations(kadm.OpWrite).ResourcePatternType(kadm.ACLPatternPrefixed))
	check(t, err)
	node := func(t *testing.T, args []string) []string {
		dir, err := cache.NodeSchemaClients()
		check(t, err)
		return run(t, nil, "NODE_PATH="+filepath.Join(dir, "node_modules"), append([]string{"node", "testdata/serializers.js"}, args...)...)
	}
	programs := map[string]func(*testing.T, []string) []string{
		"python": func(t *testing.T, args []string) []string {
			dir, err := cache.SchemaClient()
			check(t, err)
			return run(t, nil, "PYTHONPATH="+dir, append([]string{"python3", "testdata/serializers.py"}, args...)...)
		},
		"node-confluent": node,
		"node-kafkajs":   node,
		"java":           func(t *testing.T, args []string) []string { return run(t, nil, "", java(t, args...)...) },
		"franz-go":       func(t *testing.T, args []string) []string { return franzGo(t, b, args[1]) },
	}
	// Python registers Protobuf as a descriptor. The others then get the same id for their text.
	for _, name := range []string{"python", "node-confluent", "node-kafkajs", "java", "franz-go"} {
		t.Run(name, func(t *testing.T) {
			lines := programs[name](t, []string{urlOf(b.port), "orders-" + name + "-", avroOrder, jsonOrder, protoOrder})
			if len(lines) != len(formats) {
				t.Fatalf("%q", lines)
			}
			for i, line := range lines {
				t.Log(line)
				var data []byte
				if _, err := fmt.Sscanf(line, formats[i]+" %x 7 403 403", &data); err != nil {
					t.Errorf("%s: %v", line, err)
					continue
				}
				if name == "node-kafkajs" && formats[i] == "protobuf" {
					data = slices.Insert(data, 5, 0) // it leaves out the index of the message, which Confluent's format has
				}
				checkData(t, b, "orders-"+name+"-"+formats[i], data)
			}
		})
	}
}

// checkData checks that Barnabas reads a client's data, would write the same, and takes it into a topic that checks schemas.
func checkData(t *testing.T, b *broker, topic string, data []byte) {
	text, codec, err := serde.NewSchemas(registryAt(t, b.port, sr.BasicAuth("bob", "bob-secret"))).Decode(t.Context(), serde.Prefixed(data), serde.MaxBytes)
	check(t, err)
	ours, err := codec.Encode([]byte(order), "")
	if string(text) != order || err != nil || !bytes.Equal(ours, bytes.ReplaceAll(data, []byte(" "), nil)) {
		t.Errorf("%s: %x is read as %s, and written as %x, %v", topic, data, text, ours, err)
	}
	b.createTopic(t, topic, 1, map[string]*string{"confluent.value.schema.validation": new("true")})
	check(t, b.client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: data}).FirstErr())
}

// franzGo uses the package sr, which has the registry's API and the header of the data, but no formats of its own.
func franzGo(t *testing.T, b *broker, prefix string) (lines []string) {
	bob, carl := registryAt(t, b.port, sr.BasicAuth("bob", "bob-secret")), registryAt(t, b.port, sr.BasicAuth("carl", "carl-secret"))
	status := func(err error) int {
		if rejection, ok := errors.AsType[*sr.ResponseError](err); ok {
			return rejection.StatusCode
		}
		return 0
	}
	for i, tt := range []struct {
		schema  sr.Schema
		index   []int
		payload string
	}{
		{sr.Schema{Schema: avroOrder}, nil, "\x0e\x02a"},
		{sr.Schema{Schema: jsonOrder, Type: sr.TypeJSON}, nil, order},
		{sr.Schema{Schema: protoOrder, Type: sr.TypeProtobuf}, []int{0}, "\x08\x07\x12\x01a"},
	} {
		subject := prefix + formats[i] + "-value"
		made, err := bob.CreateSchema(t.Context(), subject, tt.schema)
		check(t, err)
		var header sr.ConfluentHeader
		data, err := header.AppendEncode(nil, made.ID, tt.index)
		check(t, err)
		id, _, err := header.DecodeID(data)
		check(t, err)
		if found, err := bob.SchemaByID(t.Context(), id); err != nil || found.Type != tt.schema.Type || !strings.Contains(found.Schema, "Order") {
			t.Errorf("id %d: %+v, %v", id, found, err)
		}
		_, writing := carl.CreateSchema(t.Context(), subject, tt.schema)
		_, reading := carl.SchemaByID(t.Context(), id)
		lines = append(lines, fmt.Sprintf("%s %s 7 %d %d", formats[i], hex.EncodeToString(append(data, tt.payload...)), status(writing), status(reading)))
	}
	return lines
}

// run returns the lines that a program prints.
func run(t *testing.T, in io.Reader, env string, args ...string) []string {
	t.Helper()
	var messages strings.Builder
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env, cmd.Stdin, cmd.Stderr = append(os.Environ(), strings.Fields(env)...), in, &messages
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", args[0], err, &messages)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

func java(t *testing.T, args ...string) []string {
	classPath, err := peers.CacheFor(t).JavaSchemaClient("tests/compat/schemas/testdata/Schemas.java")
	check(t, err)
	return append(append(append([]string{"java"}, peers.ToolJVM...), "-cp", classPath, "Schemas"), args...)
}
