package console

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// movesOnPage is the number of reassignments for which a page asks the sizes.
const movesOnPage = 200

// movesPage lists the running reassignments of partitions.
type movesPage struct {
	Total  int
	Rows   []moveRow
	Hidden []displayedError
}

type moveRow struct {
	protocol.TopicPartition
	From, To []int32 // the replicas before and after the move

	adding []int32
	sizes  map[int32]int64 // of the replicas, by broker
}

// Size returns the size of the largest replica, or -1 if no size is known.
func (m moveRow) Size() int64 {
	largest := int64(-1)
	for _, n := range m.sizes {
		largest = max(largest, n)
	}
	return largest
}

// Copied returns how much the new replicas have of the partition, in percent, or -1 if there is nothing to compare with.
func (m moveRow) Copied() int64 {
	whole, copied := m.Size()*int64(len(m.adding)), int64(0)
	if whole <= 0 {
		return -1
	}
	for _, id := range m.adding {
		copied += m.sizes[id]
	}
	return copied * 100 / whole
}

func (v *pageRequest) movesPage() error {
	req := withLatestVersion(kmsg.NewPtrListPartitionReassignmentsRequest())
	req.TimeoutMillis = changeTimeoutMs
	resp, err := sendRequest[*kmsg.ListPartitionReassignmentsResponse](v.cluster, anyBroker, req)
	if err == nil {
		err = responseError(resp.ErrorCode, resp.ErrorMessage, acl.Describe, acl.Cluster())
	}
	if err != nil {
		return err
	}
	p := &movesPage{}
	for _, t := range resp.Topics {
		for _, m := range t.Partitions {
			p.Rows = append(p.Rows, moveRow{TopicPartition: protocol.TopicPartition{Topic: t.Topic, Partition: m.Partition},
				From: ops.Without(m.Replicas, m.AddingReplicas), To: ops.Without(m.Replicas, m.RemovingReplicas), adding: m.AddingReplicas})
		}
	}
	slices.SortFunc(p.Rows, func(a, b moveRow) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	p.Total = len(p.Rows)
	p.Rows = p.Rows[:min(p.Total, movesOnPage)]
	if err := v.fillMoveSizes(p.Rows); err != nil {
		p.Hidden = append(p.Hidden, *v.toDisplayedError(err))
	}
	return v.showPage("moves", "Moves", "moves", p)
}

// fillMoveSizes sets the sizes of the replicas. The rows are sorted by topic.
func (v *pageRequest) fillMoveSizes(rows []moveRow) error {
	if len(rows) == 0 {
		return nil
	}
	info, err := v.describe()
	if err != nil {
		return err
	}
	sizes := map[protocol.TopicPartition]map[int32]int64{}
	var asked []kmsg.DescribeLogDirsRequestTopic
	for i := range rows {
		m := &rows[i]
		m.sizes = map[int32]int64{}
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
