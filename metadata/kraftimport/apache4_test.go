package kraftimport

import (
	"os"
	"slices"
	"testing"
)

// testdata/4.4.0 is from the second of three nodes of Apache Kafka 4.4.0, which were killed. It has the topics early and
// late. The topic deleted had been deleted.
func TestApache4DirectoryIsRead(t *testing.T) {
	m, err := Read(os.DirFS("testdata/4.4.0"))
	if err != nil {
		t.Fatal(err)
	}
	image := imageOf(t, m)
	if image.Topic("early") == nil || image.Topic("late") == nil || image.Topic("deleted") != nil ||
		len(image.Brokers()) != 3 || !slices.Equal(m.Voters, []int32{1, 2, 3}) {
		t.Errorf("%d topics, %d brokers, voters %v", image.TopicCount(), len(image.Brokers()), m.Voters)
	}
	for _, b := range image.Brokers() {
		if len(b.LogDirs) != 1 || len(b.Endpoints) != 1 {
			t.Errorf("broker %+v", b)
		}
	}
	for _, p := range image.Topic("late").Partitions {
		if len(p.Replicas) != 3 || len(p.ISR) != 2 {
			t.Errorf("partition %+v", p)
		}
	}
}
