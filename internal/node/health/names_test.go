package health

import (
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func stuckAt(groupID, topic string) incident.Incident {
	var p progress
	p.Group, p.Topic = groupID, topic
	return new(groupProgress).describeStuck(&p)
}

func TestNameOfATopicIsNoOptionOfACommand(t *testing.T) {
	d, id := metadata.NewDraft(metadata.EmptyImage()), protocol.UUID{1}
	for _, r := range []metadata.Record{&metadata.TopicRecord{Name: "--help", ID: id},
		&metadata.PartitionsRecord{TopicID: id,
			Partitions: []*metadata.Partition{{Replicas: []int32{1}, ISR: []int32{1}, Leader: metadata.NoLeader, Directories: []protocol.UUID{{2}}}}}} {
		if err := d.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := d.Finish(1)
	found := findMetadataProblems(image, nil, time.Time{})
	if do := found[len(found)-1].Advice; !strings.Contains(do, "`barnabas cluster elect --unclean -- --help`") {
		t.Error(do)
	}
	if do := stuckAt("g", "--help").Advice; !strings.Contains(do, "`barnabas consume -p 0 --offset 0 --max 1 -- --help`") {
		t.Error(do)
	}
}

func TestLongGroupNameIsTruncated(t *testing.T) {
	if cause := stuckAt(strings.Repeat("g", 30_000), "t").Text(); len(cause) > 1000 {
		t.Errorf("the line has %d bytes", len(cause))
	}
}
