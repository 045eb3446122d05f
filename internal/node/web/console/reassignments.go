package console

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"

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

// movingTest returns a function that reports whether a partition is being reassigned. Its new replicas are then out of sync for a
// while, which is no problem. The first call asks the controller. If the user may not ask, or gets no response, no partition moves.
func (v *pageRequest) movingTest() func(topic string, partition int32) bool {
	list := sync.OnceValue(func() (moving map[protocol.TopicPartition]ops.Reassignment) {
		if v.checkQuietly(acl.Describe, acl.Cluster()) == nil && !v.options.IsQuorumLost() {
			moving, _ = ops.ListReassignments(v.ctx, v.newOpsClient())
		}
		return moving
	})
	return func(topic string, partition int32) bool {
		_, isMoving := list()[protocol.TopicPartition{Topic: topic, Partition: partition}]
		return isMoving
	}
}

func (v *pageRequest) reassignmentsPage() error {
	moving, err := ops.ListReassignments(v.ctx, v.newOpsClient())
	if err != nil {
		return opsError(err, acl.Describe, acl.Cluster())
	}
	p := &reassignmentsPage{Total: len(moving)}
	for _, name := range ops.SortedPartitions(moving)[:min(p.Total, reassignmentsOnPage)] {
		m := moving[name]
		p.Rows = append(p.Rows, reassignmentRow{TopicPartition: name, From: m.Origin(), To: m.Target(), adding: m.Adding})
	}
	v.noteHidden(&p.Hidden, v.fillReassignmentSizes(p.Rows))
	return v.showPage("reassignments", "Reassignments", "reassignments", p)
}

// fillReassignmentSizes sets the sizes of the replicas, and the brokers that are down.
func (v *pageRequest) fillReassignmentSizes(rows []reassignmentRow) error {
	if len(rows) == 0 {
		return nil
	}
	info, err := v.describe()
	if err != nil {
		return err
	}
	asked := kadm.TopicsSet{}
	for _, m := range rows {
		asked.Add(m.Topic, m.Partition)
	}
	dirs, err := v.logDirs(info, asked)
	sizes, live := dirs.ReplicaSizes(), info.liveIDs()
	for i := range rows {
		m := &rows[i]
		m.sizes, m.Down = sizes[m.TopicPartition], ops.Without(m.To, live)
	}
	return err
}
