package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
)

const streamTime = "AgAAAZt2yKgA"

func TestStreamTimeIsRecognized(t *testing.T) {
	for metadata, want := range map[string]bool{
		streamTime:                                 true,
		"AQAAAZt2yKgA":                             true,  // version 1
		"AgAAAZt2yKgAAAAAAQAAAAF3AAAAAAAAAAc=":     true,  // the processor w has the time 7
		"AgAAAZt2yKgAAAAAAgAAAAF3AAAAAAAAAAc=":     false, // an entry is missing
		"AgAAAZt2yKgAAAAAAf////93AAAAAAAAAAc=":     false, // a name is too long
		"AgAAAZt2yKgAAAAAAQAAAAF3AAAAAAAAAAcAAAA=": false, // bytes follow
		"AQAAAZt2yKgAAAAAAA==":                     false, // version 1 has no entries
		"bgAAAZt2yKgA":                             false, // another first byte
		"Ag==":                                     false,
		"finished 7":                               false,
	} {
		if got := isStreamTime(metadata); got != want {
			t.Errorf("%s: %t", metadata, got)
		}
	}
}

// Each topic begins with three records, and has two groups at offset 1.
func TestMetadataOfOffsetGoesWhenRecordsGetOtherOffsets(t *testing.T) {
	broker := brokertest.Start(t)
	source, writer := connect(t, broker), connect(t, broker, kgo.TransactionalID("writer"))
	produce := func(c *Cluster, topic string) {
		must(t, c.Client.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr())
	}
	transaction := func(topic string, end kgo.TransactionEndTry) {
		must(t, writer.Client.BeginTransaction())
		produce(writer, topic)
		must(t, writer.Client.EndTransaction(t.Context(), end))
	}
	topics := []string{"same", "gap", "aborted-end", "open-end"}
	for _, topic := range topics {
		create(t, source, topic, 1, nil)
		for range 3 {
			produce(source, topic)
		}
		_, err := source.commitOffsets(t.Context(), topic, []Offset{{Group: "parallel", Offset: 1, Metadata: "finished"},
			{Group: "streams", Offset: 1, Metadata: streamTime}})
		must(t, err)
	}
	transaction("gap", kgo.TryCommit)
	transaction("aborted-end", kgo.TryAbort) // a consumer with read_uncommitted may have finished this record
	transaction("gap", kgo.TryCommit)
	must(t, writer.Client.BeginTransaction())
	produce(writer, "open-end")

	source.Timeout = time.Second // so long is the open transaction waited for
	copyWith := func(options CopyOptions) func(*Cluster) (*Plan, error) {
		return func(target *Cluster) (*Plan, error) {
			options.Topics, options.Groups, options.Replicas = topics, true, -1
			if options.Append {
				create(t, target, "same", 1, nil)
				produce(target, "same")
				_, err := target.commitOffsets(t.Context(), "same", []Offset{{Group: "parallel", Offset: 1}, {Group: "streams", Offset: 1}})
				must(t, err)
			}
			return PlanCopy(t.Context(), source, target, options)
		}
	}
	for _, tt := range []struct {
		name    string
		plan    func(target *Cluster) (*Plan, error)
		keptIn  string
		offsets map[string]int64 // those that are not 1
	}{
		{name: "copy", plan: copyWith(CopyOptions{Max: -1}), keptIn: "same"},
		{name: "copy of the newest", plan: copyWith(CopyOptions{Max: 2}), offsets: map[string]int64{"same": 0, "gap": 0, "aborted-end": 0, "open-end": 0}},
		{name: "copy behind other records", plan: copyWith(CopyOptions{Max: -1, Append: true}), offsets: map[string]int64{"same": 2}},
		{name: "restore", keptIn: "same", plan: func(target *Cluster) (*Plan, error) {
			return PlanRestore(t.Context(), target, save(t, source, topics...), RestoreOptions{Topics: topics})
		}},
	} {
		target := connect(t, brokertest.Start(t))
		plan, err := tt.plan(target)
		must(t, err)
		done, err := plan.Execute(t.Context())
		must(t, err)
		for _, topic := range topics {
			offset, isMoved := tt.offsets[topic]
			if !isMoved {
				offset = 1
			}
			want := []Offset{{Group: "parallel", Offset: offset}, {Group: "streams", Offset: offset, Metadata: streamTime}}
			if topic == tt.keptIn {
				want[0].Metadata = "finished"
			}
			got, err := target.presentOffsets(t.Context(), topic, 1, []Offset{{Group: "parallel"}, {Group: "streams"}})
			must(t, err)
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%s, topic %s: %v, want %v", tt.name, topic, got, want)
			}
			warning := "the records of " + topic + " have other offsets now, so the commits of these groups lose their metadata: parallel;"
			if isWarned := strings.Contains(strings.Join(done.Warnings, "\n"), warning); isWarned == (topic == tt.keptIn) {
				t.Errorf("%s, topic %s: the warnings are %q", tt.name, topic, done.Warnings)
			}
		}
	}
}
