package ops

import (
	"context"
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Move changes the replica list of a partition. Some moves just reorder the list, to change the preferred leader.
type Move struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	To        []int32  `json:"replicas"`
	From      []int32  `json:"from,omitempty"`
	LogDirs   []string `json:"log_dirs,omitempty"` // set only in plans of kafka-reassign-partitions
}

// Added returns the brokers that get a new replica.
func (m *Move) Added() []int32 { return Without(m.To, m.From) }

// Name returns the topic and number of the partition that moves.
func (m *Move) Name() protocol.TopicPartition {
	return protocol.TopicPartition{Topic: m.Topic, Partition: m.Partition}
}

// ReassignmentRateKey is the setting that limits how fast each broker copies the replicas that reassignments give it.
const ReassignmentRateKey = "barnabas.reassignment.bytes.per.second"

// reassignedAtOnce is the maximum number of partitions per request. Apache Kafka's controller accepts at most 10,000 changes
// at a time.
const reassignedAtOnce = 1000

// Reassign starts the moves with AlterPartitionReassignments requests, and does not wait for the copies. The error joins
// one error for each move that was rejected; the other moves have started.
func (c *Cluster) Reassign(ctx context.Context, moves []Move) error {
	var errs []error
	for some := range slices.Chunk(moves, reassignedAtOnce) {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.TimeoutMillis = c.timeoutMs
		for _, m := range some {
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != m.Topic {
				req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: m.Topic})
			}
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: m.Partition, Replicas: m.To})
		}
		resp, err := request(ctx, c.client, req)
		if err := requestError(err, resp.ErrorCode, resp.ErrorMessage, "cannot reassign partitions"); err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				errs = append(errs, ResponseError(p.ErrorCode, p.ErrorMessage, "cannot reassign %s-%d", t.Topic, p.Partition))
			}
		}
	}
	return errors.Join(errs...)
}

// Reassignment is the running reassignment of a partition.
type Reassignment struct {
	Replicas         []int32 // both the old and the new ones
	Adding, Removing []int32
}

// Origin returns the replicas before the reassignment.
func (r Reassignment) Origin() []int32 { return Without(r.Replicas, r.Adding) }

// Target returns the replicas after the reassignment.
func (r Reassignment) Target() []int32 { return Without(r.Replicas, r.Removing) }

// ListReassignments returns the partitions that are being reassigned. The result is nil only with an error.
func ListReassignments(ctx context.Context, client Client) (map[protocol.TopicPartition]Reassignment, error) {
	return listReassignments(ctx, client, changeTimeoutMs(client))
}

func listReassignments(ctx context.Context, from kmsg.Requestor, timeoutMs int32) (map[protocol.TopicPartition]Reassignment, error) {
	resp, err := request(ctx, from, &kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: timeoutMs})
	if err := requestError(err, resp.ErrorCode, resp.ErrorMessage, "cannot list reassignments"); err != nil {
		return nil, err
	}
	moving := map[protocol.TopicPartition]Reassignment{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			moving[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = Reassignment{p.Replicas, p.AddingReplicas, p.RemovingReplicas}
		}
	}
	return moving, nil
}

// Elect sends ElectLeaders requests for the partitions. kind is the request's election type: 0 for preferred leaders, 1 for
// unclean elections. The error joins one error for each partition whose election failed.
func (c *Cluster) Elect(ctx context.Context, kind int8, partitions []protocol.TopicPartition) error {
	var errs []error
	for some := range slices.Chunk(partitions, reassignedAtOnce) {
		req := kmsg.NewPtrElectLeadersRequest()
		req.ElectionType, req.TimeoutMillis = kind, c.timeoutMs
		for _, p := range some {
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.Topic {
				req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: p.Topic})
			}
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, p.Partition)
		}
		resp, err := request(ctx, c.client, req)
		if err := requestError(err, resp.ErrorCode, nil, "cannot elect leaders"); err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != kerr.ElectionNotNeeded.Code {
					errs = append(errs, ResponseError(p.ErrorCode, p.ErrorMessage, "cannot elect a leader of %s-%d", t.Topic, p.Partition))
				}
			}
		}
	}
	return errors.Join(errs...)
}
