//go:build peers

package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// reassign gives each partition of the ledgers and of the coordinators so many replicas on other brokers.
func (r *run) reassign(size int) error {
	moving, err := r.startReassignment(size)
	if err != nil {
		return err
	}
	return r.waitForReassignment(moving)
}

func (r *run) startReassignment(size int) (moving kadm.TopicsSet, err error) {
	topics := map[string]int{}
	for _, l := range r.ledgers {
		maps.Copy(topics, l.Topics())
	}
	if err := r.c.WaitFor("the internal topics", func(ctx context.Context) error {
		listed, err := r.c.Admin.ListTopicsWithInternal(ctx)
		for name, topic := range listed {
			if topic.IsInternal {
				topics[name] = len(topic.Partitions)
			}
		}
		return err
	}); err != nil {
		return nil, err
	}
	var request kadm.AlterPartitionAssignmentsReq
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		for partition := range int32(topics[topic]) {
			var replicas []int32
			for _, i := range r.c.Random.Perm(r.Brokers)[:size] {
				replicas = append(replicas, int32(i+1))
			}
			request.Assign(topic, partition, replicas)
			moving.Add(topic, partition)
		}
	}
	return moving, r.c.WaitFor("the request for a reassignment", func(ctx context.Context) error {
		results, err := r.c.Admin.AlterPartitionAssignments(ctx, request)
		return errors.Join(err, results.Error())
	})
}

func (r *run) waitForReassignment(moving kadm.TopicsSet) error {
	return r.c.WaitFor("the reassignment", func(ctx context.Context) error {
		left, err := r.c.Admin.ListPartitionReassignments(ctx, moving) // for an empty set, it would ask no broker
		if err == nil && len(left) > 0 {
			err = fmt.Errorf("%v", left)
		}
		return err
	})
}

// replacements lead three brokers of Apache Kafka to Barnabas and back, one after the other: once on the data directories that are there, as
// docs/guides/migrate-from-kraft.md has it, and once on empty disks, to which all records are copied.
func replacements(apache peers.Kind) []fault {
	return []fault{replaceBy(peers.Barnabas, false), replaceBy(apache, false), replaceBy(peers.Barnabas, true), replaceBy(apache, true)}
}

// upgrades lead a cluster from an earlier Barnabas to that of this tree, back, and there again.
func upgrades() []fault {
	return []fault{replaceBy(peers.Barnabas, false), replaceBy(peers.EarlierBarnabas, false), replaceBy(peers.Barnabas, false)}
}

func replaceBy(kind peers.Kind, emptyDisks bool) fault {
	name := "replaced by " + string(kind) + " on its disk"
	if emptyDisks {
		name = "replaced by " + string(kind) + " on an empty disk"
	}
	return fault{name: name, start: func(_ *run, n *cluster.Node) (func() error, error) { return nil, n.Replace(kind, emptyDisks) }}
}

// checkDeletions checks when DeleteRecords returns: when the followers have deleted too, unless their brokers are dead.
func checkDeletions(r *run, _ *cluster.Node) (heal func() error, err error) {
	topic := fmt.Sprint("deletions-", r.counts["deletions"])
	if err := r.c.CreateTopic(topic, 1, nil); err != nil {
		return nil, err
	}
	client, err := kgo.NewClient(r.c.ClientOptions("deletions", kgo.DefaultProduceTopic(topic))...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	for range 10 {
		if err := client.ProduceSync(context.Background(), &kgo.Record{Value: []byte("deleted")}).FirstErr(); err != nil {
			return nil, err
		}
	}
	if err := r.c.WaitForReplicas(); err != nil {
		return nil, err
	}
	topics, err := r.c.Admin.ListTopics(context.Background(), topic)
	if err != nil {
		return nil, err
	}
	leader := r.c.Nodes()[topics[topic].Partitions[0].Leader-1]
	follower := r.c.Other(leader)
	r.health.harm(follower.ID)
	for _, step := range []struct {
		what    string
		before  func() error
		version int16
		offset  int64
		timeout time.Duration

		code protocol.ErrorCode
		low  int64
	}{
		{"v0", nil, 0, 1, 10 * time.Second, 0, 1},
		{"v1", nil, 1, 2, 10 * time.Second, 0, 2},
		{"v2", nil, 2, 3, 10 * time.Second, 0, 3},
		{"again", nil, 2, 3, 0, 0, 3},
		{"a follower is frozen", func() error { return follower.Signal(syscall.SIGSTOP) }, 2, 4, time.Second, protocol.ErrRequestTimedOut, 3},
		{"until its session is over", nil, 2, 5, 25 * time.Second, 0, 5},
		{"it is back", func() error {
			if err := follower.Signal(syscall.SIGCONT); err != nil {
				return err
			}
			return r.c.WaitForReplicas()
		}, 2, -1, 10 * time.Second, 0, 10},
	} {
		if step.before != nil {
			if err := step.before(); err != nil {
				return nil, err
			}
		}
		began := time.Now()
		result, err := deleteRecords(leader.Addr, topic, step.version, step.offset, step.timeout)
		if err == nil && (protocol.ErrorCode(result.ErrorCode) != step.code || result.LowWatermark != step.low) {
			err = fmt.Errorf("it should have been %v, low watermark %d", step.code, step.low)
		}
		r.c.Logf("   delete below %d, %s: %v, low watermark %d, after %v", step.offset, step.what, protocol.ErrorCode(result.ErrorCode), result.LowWatermark,
			time.Since(began).Round(time.Millisecond))
		if err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", step.what, err), follower.Signal(syscall.SIGCONT))
		}
	}
	return nil, nil
}

// deleteRecords deletes what partition 0 has below an offset.
func deleteRecords(leader, topic string, version int16, offset int64, timeout time.Duration) (result kmsg.DeleteRecordsResponseTopicPartition, err error) {
	conn, err := peers.Dial(leader, "deletions")
	if err != nil {
		return result, err
	}
	defer conn.Close()
	r := kmsg.NewPtrDeleteRecordsRequest()
	r.Version, r.TimeoutMillis = version, int32(timeout/time.Millisecond)
	r.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}}}
	response := kmsg.NewPtrDeleteRecordsResponse()
	if err := conn.Call(r, response); err != nil {
		return result, err
	}
	return response.Topics[0].Partitions[0], nil
}
