package backup

import (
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
