package schemas

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var record = flag.Bool("record", false, "TestKarapacesTopicIsServed writes testdata/karapace.json")

const fixturePath = "testdata/karapace.json"

// fixture is a topic _schemas that Karapace has written, and what Karapace has served from it.
type fixture struct {
	Records [][2]*string // key and value
	Served  []string
}

// highestID is the last id that fill has assigned. Its schema is deleted permanently.
const highestID = 8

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

// served lists all that a registry has. The texts of schemas are brought into one form.
func served(t *testing.T, c *sr.Client) (lines []string) {
	ctx := t.Context()
	for _, params := range [][]sr.Param{nil, {sr.ShowDeleted}} {
		ctx := sr.WithParams(ctx, params...)
		subjects, err := c.Subjects(ctx)
		check(t, err)
		for _, subject := range slices.Sorted(slices.Values(subjects)) {
			versions, err := c.SubjectVersions(ctx, subject)
			check(t, err)
			for _, version := range versions {
				s, err := c.SchemaByVersion(ctx, subject, version)
				check(t, err)
				byID, err := c.SchemaByID(t.Context(), s.ID)
				check(t, err)
				lines = append(lines, fmt.Sprint("with deleted: ", params != nil, ", ", subject, " ",
					version, ": id ", s.ID, " ", s.Type, " ", byID.References, " ", plain(byID.Schema)))
			}
		}
	}
	for _, level := range c.Compatibility(ctx, sr.GlobalSubject, "json-value") {
		check(t, level.Err)
		lines = append(lines, fmt.Sprint("level of ", level.Subject, ": ", level.Level))
	}
	slices.Sort(lines)
	return lines
}

func plain(schema string) string {
	var v any
	if json.Unmarshal([]byte(schema), &v) == nil {
		text, _ := json.Marshal(v)
		schema = string(text)
	}
	return strings.Join(strings.Fields(schema), "")
}

// checkServes checks that a registry goes on where another one has ended.
func checkServes(t *testing.T, c *sr.Client, want []string) {
	var id int
	testkit.Eventually(t, "the registry to read the topic", func() (err error) {
		id, err = c.RegisterSchema(t.Context(), "same-value", sr.Schema{Schema: avroOrder}, -1, -1)
		return err
	}, testkit.Within(startTimeout), testkit.Every(100*time.Millisecond))
	if got := served(t, c); id != 1 || !slices.Equal(got, want) {
		t.Errorf("a known schema has the id %d. Served:\n%s\nwant:\n%s", id, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	testkit.Eventually(t, "the registration of a new schema", func() (err error) {
		id, err = c.RegisterSchema(t.Context(), "new-value", sr.Schema{Schema: `"double"`}, -1, -1)
		return err
	}, testkit.Within(startTimeout), testkit.Every(100*time.Millisecond))
	if id != highestID+1 {
		t.Errorf("a new schema has the id %d", id)
	}
	t.Logf("%d versions and levels compared; the next id is %d", len(want), id)
}

func startKarapace(t *testing.T, b *broker) (*peers.Process, *sr.Client) {
	port := peers.HoldPort(t)
	p, err := peers.Karapace{Python: *karapace}.StartRegistry(b.Broker, port)
	check(t, err)
	t.Cleanup(p.Kill)
	return p, registryAt(t, port)
}

func needKarapace(t *testing.T) {
	if *karapace == "" {
		t.Skip("it needs Karapace: make schemas-karapace")
	}
}

func TestRecordedTopicOfKarapaceIsServed(t *testing.T) {
	text, err := os.ReadFile(fixturePath)
	check(t, err)
	var f fixture
	check(t, json.Unmarshal(text, &f))
	b := startBroker(t, false)
	b.createTopic(t, "_schemas", 1, map[string]*string{"cleanup.policy": new("compact")})
	for _, r := range f.Records {
		copied := &kgo.Record{Topic: "_schemas", Key: []byte(*r[0])}
		if r[1] != nil {
			copied.Value = []byte(*r[1])
		}
		check(t, b.client.ProduceSync(t.Context(), copied).FirstErr())
	}
	checkServes(t, registryAt(t, b.port), f.Served)
}

func TestKarapacesTopicIsServed(t *testing.T) {
	needKarapace(t)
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
	needKarapace(t)
	b := startBroker(t, false)
	ours := registryAt(t, b.port)
	fill(t, ours)
	want := served(t, ours)
	_, theirs := startKarapace(t, b)
	checkServes(t, theirs, want)
}
