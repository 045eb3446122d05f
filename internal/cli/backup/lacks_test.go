package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
)

// After the first fetch, the broker deletes records that the reader has not come to, as retention would.
func TestReadGoesOnWhenRetentionOvertakesIt(t *testing.T) {
	const count, deleted = 30, 25
	broker, hook := brokertest.Start(t), &afterResponse{key: kmsg.Fetch}
	source, writer, target := connect(t, broker, kgo.WithHooks(hook)), connect(t, broker), connect(t, brokertest.Start(t))
	fill := func(topic string) (overtake func()) {
		create(t, writer, topic, 1, nil)
		for range count {
			must(t, writer.Client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: make([]byte, 100_000)}).FirstErr())
		}
		return func() {
			var offsets kadm.Offsets
			offsets.AddOffset(topic, 0, deleted, -1)
			if _, err := writer.admin().DeleteRecords(t.Context(), offsets); err != nil {
				t.Error(err)
			}
		}
	}
	check := func(topic string, lacks []Lack) {
		t.Helper()
		first := len(readAll(t, target, topic)) - (count - deleted) // the records of the first fetch
		if want := fmt.Sprintf("offsets %d to %d of %s-0", first, deleted-1, topic); first <= 0 || len(lacks) != 1 || lacks[0].What != want {
			t.Errorf("the lacks are %+v, not %s", lacks, want)
		}
	}

	hook.arm(fill("saved"))
	dir := save(t, source, "saved")
	m, err := readManifest(dir, nil)
	must(t, err)
	plan, err := PlanRestore(t.Context(), target, dir, RestoreOptions{})
	must(t, err)
	_, err = plan.Execute(t.Context())
	must(t, err)
	check("saved", m.Lacks)
	if len(plan.Warnings) != 1 || !strings.Contains(plan.Warnings[0], "have been deleted") {
		t.Errorf("the restore warns of %q", plan.Warnings)
	}

	overtake := fill("copied")
	plan, err = PlanCopy(t.Context(), source, target, CopyOptions{Topics: []string{"copied"}, Max: -1, Replicas: -1})
	must(t, err)
	hook.arm(overtake)
	_, err = plan.Execute(t.Context())
	must(t, err)
	check("copied", plan.Lacks)
}

// Later programs must read this text.
func TestManifestOfVersion4IsRead(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, manifestName), []byte(`{"version": 4, "cluster": "c", "time": "2027-01-06T06:00:00Z",
		"settings": {}, "acls": null, "quotas": null, "users": null,
		"topics": [{"name": "orders", "partitions": 1, "replicas": 1, "settings": {}, "inherited": {"retention.ms": "-1"}, "records": 0}],
		"lacks": [{"topic": "orders", "what": "the records of orders", "why": "it is offline"}]}`), 0o600))
	root, err := os.OpenRoot(dir)
	must(t, err)
	defer root.Close()
	m, err := readManifest(root, nil)
	must(t, err)
	if m.Topics[0].Inherited[retentionMs] != "-1" || m.Lacks[0] != (Lack{Topic: "orders", What: "the records of orders", Why: "it is offline"}) {
		t.Errorf("the manifest is %+v", m)
	}
}
