package console

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// reassignmentsOnPage is the number of reassignments for which a page asks the sizes.
const reassignmentsOnPage = 200

// reassignmentsPage lists the running reassignments of partitions.
type reassignmentsPage struct {
	Total  int
	Rows   []reassignmentRow
	Hidden []displayedError
}

type reassignmentRow struct {
	protocol.TopicPartition
	From, To []int32 // the replicas before and after the reassignment
	Down     []int32 // those of To that are offline

	adding []int32
	sizes  map[int32]int64 // of the replicas, by broker
}

// Size returns the size of the largest replica, or -1 if no size is known.
func (m reassignmentRow) Size() int64 {
	largest := int64(-1)
	for _, n := range m.sizes {
		largest = max(largest, n)
	}
	return largest
}

// Copied returns how much the new replicas have of the partition, in percent, or -1 if there is nothing to compare with.
func (m reassignmentRow) Copied() int64 {
	whole, copied := m.Size()*int64(len(m.adding)), int64(0)
	if whole <= 0 {
		return -1
	}
	for _, id := range m.adding {
		copied += m.sizes[id]
	}
	return copied * 100 / whole
}

func (v *pageRequest) listReassignments() ([]kmsg.ListPartitionReassignmentsResponseTopic, error) {
	req := withLatestVersion(kmsg.NewPtrListPartitionReassignmentsRequest())
	req.TimeoutMillis = changeTimeoutMs
	resp, err := sendRequest[*kmsg.ListPartitionReassignmentsResponse](v.cluster, anyBroker, req)
	if err != nil {
		return nil, err
	}
	return resp.Topics, responseError(resp.ErrorCode, resp.ErrorMessage, acl.Describe, acl.Cluster())
}

// movingTest returns a function that reports whether a partition is being reassigned. Its new replicas are then out of sync for a
// while, which is no problem. The first call asks the controller. If the user may not ask, or gets no response, no partition moves.
func (v *pageRequest) movingTest() func(topic string, partition int32) bool {
	list := sync.OnceValue(func() map[protocol.TopicPartition]bool {
		moving := map[protocol.TopicPartition]bool{}
		if v.checkQuietly(acl.Describe, acl.Cluster()) != nil || v.options.IsQuorumLost() {
			return moving
		}
		topics, _ := v.listReassignments()
		for _, t := range topics {
			for _, m := range t.Partitions {
				moving[protocol.TopicPartition{Topic: t.Topic, Partition: m.Partition}] = true
			}
		}
		return moving
	})
	return func(topic string, partition int32) bool {
		return list()[protocol.TopicPartition{Topic: topic, Partition: partition}]
	}
}

func (v *pageRequest) reassignmentsPage() error {
	topics, err := v.listReassignments()
	if err != nil {
		return err
	}
	p := &reassignmentsPage{}
	for _, t := range topics {
		for _, m := range t.Partitions {
			p.Rows = append(p.Rows, reassignmentRow{TopicPartition: protocol.TopicPartition{Topic: t.Topic, Partition: m.Partition},
				From: ops.Without(m.Replicas, m.AddingReplicas), To: ops.Without(m.Replicas, m.RemovingReplicas), adding: m.AddingReplicas})
		}
	}
	slices.SortFunc(p.Rows, func(a, b reassignmentRow) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	p.Total = len(p.Rows)
	p.Rows = p.Rows[:min(p.Total, reassignmentsOnPage)]
	if err := v.fillReassignmentSizes(p.Rows); err != nil {
		p.Hidden = append(p.Hidden, *v.toDisplayedError(err))
	}
	return v.showPage("reassignments", "Reassignments", "reassignments", p)
}

// fillReassignmentSizes sets the sizes of the replicas, and the brokers that are down. The rows are sorted by topic.
func (v *pageRequest) fillReassignmentSizes(rows []reassignmentRow) error {
	if len(rows) == 0 {
		return nil
	}
	info, err := v.describe()
	if err != nil {
		return err
	}
	live := info.liveIDs()
	sizes := map[protocol.TopicPartition]map[int32]int64{}
	var asked []kmsg.DescribeLogDirsRequestTopic
	for i := range rows {
		m := &rows[i]
		m.sizes, m.Down = map[int32]int64{}, ops.Without(m.To, live)
		sizes[m.TopicPartition] = m.sizes
		if i == 0 || rows[i-1].Topic != m.Topic {
			asked = append(asked, kmsg.DescribeLogDirsRequestTopic{Topic: m.Topic})
		}
		last := &asked[len(asked)-1]
		last.Partitions = append(last.Partitions, m.Partition)
	}
	return v.logDirs(info, asked, func(broker int32, dir *kmsg.DescribeLogDirsResponseDir) {
		for _, t := range dir.Topics {
			for _, replica := range t.Partitions {
				if of := sizes[protocol.TopicPartition{Topic: t.Topic, Partition: replica.Partition}]; of != nil && !replica.IsFuture {
					of[broker] = replica.Size
				}
			}
		}
	})
}
