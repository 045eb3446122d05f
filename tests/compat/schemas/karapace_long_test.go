//go:build long

package schemas

import (
	"encoding/json"
	"errors"
	"flag"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var (
	karapace = flag.String("karapace", "", "a Python that can import Karapace; without it, the tests run install-karapace.sh")
	record   = flag.Bool("record", false, "TestKarapacesTopicIsServed writes testdata/karapace.json")
)

func installedKarapace(t *testing.T) peers.Karapace {
	if *karapace != "" {
		return peers.Karapace{Python: *karapace}
	}
	k, err := peers.CacheFor(t).Karapace("install-karapace.sh")
	if errors.Is(err, peers.ErrOldPython) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatalf("%v\nThe flag -karapace names an existing installation.", err)
	}
	return k
}

// fill makes a registry write each kind of record.
func fill(t *testing.T, c *sr.Client) {
	ctx := t.Context()
	register := func(subject string, s sr.Schema) {
		testkit.Eventually(t, "the registration of a schema", func() error { _, err := c.RegisterSchema(ctx, subject, s, -1, -1); return err },
			testkit.Within(startTimeout), testkit.Every(100*time.Millisecond)) // Karapace elects itself first
	}
	register("a-value", sr.Schema{Schema: avroOrder})
	register("a-value", sr.Schema{Schema: strings.Replace(avroOrder, `"int"`, `"long"`, 1)})
	register("same-value", sr.Schema{Schema: avroOrder})
	register("json-value", sr.Schema{Schema: jsonOrder, Type: sr.TypeJSON})
	register("proto-value", sr.Schema{Schema: protoOrder, Type: sr.TypeProtobuf})
	register("refers-value", sr.Schema{Schema: `syntax = "proto3"; package shop; import "order.proto"; message Basket { repeated Order orders = 1; }`,
		Type: sr.TypeProtobuf, References: []sr.SchemaReference{{Name: "order.proto", Subject: "proto-value", Version: 1}}})
	register("again-value", sr.Schema{Schema: `"int"`})
	_, err := c.DeleteSubject(ctx, "again-value", sr.SoftDelete)
	check(t, err)
	register("again-value", sr.Schema{Schema: `"string"`})
	check(t, c.DeleteSchema(ctx, "a-value", 1, sr.SoftDelete))
	register("gone-value", sr.Schema{Schema: `"bytes"`})
	for _, how := range []sr.DeleteHow{sr.SoftDelete, sr.HardDelete} {
		_, err := c.DeleteSubject(ctx, "gone-value", how)
		check(t, err)
	}
	check(t, c.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, "json-value")[0].Err)
	check(t, c.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull})[0].Err)
}

func startKarapace(t *testing.T, b *broker) (*peers.Process, *sr.Client) {
	port := peers.HoldPort(t)
	p, err := installedKarapace(t).StartRegistry(b.Broker, port)
	check(t, err)
	t.Cleanup(p.Kill)
	return p, registryAt(t, port)
}

func TestKarapacesTopicIsServed(t *testing.T) {
	b := startBroker(t, false)
	process, theirs := startKarapace(t, b)
	fill(t, theirs)
	f := fixture{Served: served(t, theirs)}
	process.Kill()
	if *record {
		f.Records = readTopic(t, b)
		text, err := json.MarshalIndent(f, "", " ")
		check(t, err)
		check(t, os.WriteFile(fixturePath, append(text, '\n'), 0o644))
	}
	checkServes(t, registryAt(t, b.port), f.Served)
}

func readTopic(t *testing.T, b *broker) (records [][2]*string) {
	ends, err := kadm.NewClient(b.client).ListEndOffsets(t.Context(), "_schemas")
	check(t, err)
	b.client.AddConsumeTopics("_schemas")
	for int64(len(records)) < ends["_schemas"][0].Offset {
		fetches := b.client.PollFetches(t.Context())
		check(t, fetches.Err())
		for r := range fetches.RecordsAll() {
			records = append(records, [2]*string{new(string(r.Key)), nil})
			if r.Value != nil {
				records[len(records)-1][1] = new(string(r.Value))
			}
		}
	}
	return records
}

func TestKarapaceServesOurTopic(t *testing.T) {
	b := startBroker(t, false)
	ours := registryAt(t, b.port)
	fill(t, ours)
	want := served(t, ours)
	_, theirs := startKarapace(t, b)
	checkServes(t, theirs, want)
}
