//go:build peers

package schemas

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

const fixturePath = "testdata/karapace.json"

// fixture is a topic _schemas that Karapace has written, and what Karapace has served from it.
type fixture struct {
	Records [][2]*string // key and value
	Served  []string
}

// highestID is the last id that fill has assigned. Its schema is deleted permanently.
const highestID = 8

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
