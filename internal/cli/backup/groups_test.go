package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// createTopic is createTopics for one topic.
func (c *Cluster) createTopic(ctx context.Context, t *Topic, settings map[string]string) error {
	return c.createTopics(ctx, false, t.asNewTopic(settings))[t.Name]
}

// commitOffsets is setOffsets for one topic.
func (c *Cluster) commitOffsets(ctx context.Context, topic string, offsets []Offset) (map[string]int, error) {
	return c.setOffsets(ctx, map[string][]Offset{topic: offsets})
}

// listingCounter is a hook that counts ListGroups requests.
type listingCounter struct{ atomic.Int32 }

func (c *listingCounter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if kmsg.Key(key) == kmsg.ListGroups {
		c.Add(1)
	}
}

func TestGroupsAreListedOnceForAllTopics(t *testing.T) {
	const topics = 8
	var listings listingCounter
	c := connect(t, brokertest.Start(t), kgo.WithHooks(&listings))
	for n := range topics {
		name := fmt.Sprint("orders-", n)
		create(t, c, name, 1, nil)
		must(t, c.Client.ProduceSync(t.Context(), &kgo.Record{Topic: name}).FirstErr())
		_, err := c.commitOffsets(t.Context(), name, []Offset{{Group: fmt.Sprint("readers-", n), Offset: 1}})
		must(t, err)
	}
	target := connect(t, brokertest.Start(t), kgo.WithHooks(&listings))
	plan, err := PlanRestore(t.Context(), target, save(t, c, "orders-*"), RestoreOptions{})
	must(t, err)
	done, err := plan.Execute(t.Context())
	must(t, err)
	for _, topic := range done.Topics {
		if topic.Records > 0 && topic.Groups != 1 {
			t.Errorf("%+v", topic)
		}
	}
	// One for the backup and one for the restore. A coordinator that is still loading costs a retry.
	if got := listings.Load(); got >= topics {
		t.Errorf("%d lists of all groups for %d topics", got, topics)
	}
}

// A broker that is down is not asked for its groups, so each request succeeds although the list lacks them.
func TestGroupsWithoutCoordinatorAreALack(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=3")
	c := connect(t, brokers[0])
	create(t, c, "orders", 1, nil)
	_, err := c.commitOffsets(t.Context(), "orders", []Offset{{Group: "readers"}})
	must(t, err)
	brokers[2].Stop()
	testkit.Eventually(t, "the groups of broker 3 are reported as lacking", func() bool {
		lacks, _ := c.readOffsets(t.Context(), []*Topic{{Name: "orders"}})
		return slices.ContainsFunc(lacks, func(l Lack) bool { return strings.Contains(l.Why, "no coordinator until the return of broker 3") })
	})
}

// A coordinator takes the requests of a connection one after another, and each waits for its replicas. For a share group it also
// writes the list of all the group's topics each time.
func TestGroupGetsTheOffsetsOfSmallTopicsAtOnce(t *testing.T) {
	t.Parallel()
	topics := strings.Fields("a b c d e f")
	source := startQueue(t, topics...)
	for _, topic := range topics {
		_, err := source.commitOffsets(t.Context(), topic, []Offset{{Group: "billing", Offset: 2}})
		must(t, err)
	}
	target, toTarget := connectWithWire(t, startSmall(t))
	// The first requests in a cluster are repeated until the coordinators have their topics.
	create(t, target, "other", 1, nil)
	setQueue(t, target, "other", 0)
	plan, err := PlanRestore(t.Context(), target, save(t, source, "*"), RestoreOptions{})
	must(t, err)
	toTarget.reset(t)
	done, err := plan.Execute(t.Context())
	must(t, err)
	for _, key := range []kmsg.Key{kmsg.OffsetCommit, kmsg.AlterShareGroupOffsets} {
		if sent, _ := toTarget.count(key); sent != 1 {
			t.Errorf("a group in %d topics takes %s %d times", len(topics), key.Name(), sent)
		}
	}
	want := []Offset{{Group: "billing", Offset: 2}, {Group: "mailer", Offset: 1, IsShare: true}}
	for i, topic := range topics {
		if got := offsetsOf(t, target, topic); !slices.Equal(got, want) || done.Topics[i].Groups != len(want) {
			t.Errorf("the offsets in %s are %+v, and the report is %+v", topic, got, done.Topics[i])
		}
	}
}

// A coordinator writes a commit as one batch, which has a limit of 1 MiB.
func TestOffsetsWithLongMetadataFitIntoTheirCommits(t *testing.T) {
	t.Parallel()
	const partitions = 300
	c := connect(t, startSmall(t))
	create(t, c, "orders", partitions, nil)
	var offsets []Offset
	for p := range int32(partitions) {
		offsets = append(offsets, Offset{Group: "parallel", Partition: p, Metadata: strings.Repeat("x", 4000)})
	}
	_, err := c.commitOffsets(t.Context(), "orders", offsets)
	must(t, err)
	if got := offsetsOf(t, c, "orders"); !slices.Equal(got, offsets) {
		t.Errorf("the group has %d offsets, which differ from the %d committed ones", len(got), len(offsets))
	}
}
