//go:build peers

package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// cutLastReplica cuts the power of the last replica in sync of a partition with two replicas and min.insync.replicas=2. The
// follower has stopped cleanly before, with all records, so none may be lost (KIP-966).
//
// The leader syncs its log when the follower leaves. Its segment is cut in half as if the power had failed before that was done.
// The topic has barnabas.durable=off, because the journal would otherwise restore the lost half.
func cutLastReplica(r *run, _ *cluster.Node) (heal func() error, err error) {
	const records = 100
	ctx := context.Background()
	topic := fmt.Sprint("last-replica-", r.counts["cutLastReplica"])
	config := map[string]*string{"min.insync.replicas": new("2"), "barnabas.durable": new("off")}
	if _, err := r.c.Admin.CreateTopic(ctx, 1, 2, config, topic); err != nil {
		return nil, err
	}
	if err := r.produceOneByOne(topic, records); err != nil {
		return nil, err
	}
	p, err := r.waitForInSync(topic, 2)
	if err != nil {
		return nil, err
	}
	leader := r.c.Nodes()[p.Leader-1]
	follower := r.c.Nodes()[p.Replicas[0]+p.Replicas[1]-p.Leader-1]
	if err := follower.Stop(cluster.WaitTimeout); err != nil {
		return nil, err
	}
	if _, err := r.waitForInSync(topic, 1); err != nil {
		return nil, err
	}
	if err := r.loseHalfOfLog(leader, topic); err != nil {
		return nil, err
	}
	if err := r.c.StartNodes(follower, leader); err != nil {
		return nil, err
	}
	if _, err := r.waitForInSync(topic, 2); err != nil {
		return nil, err
	}
	var end int64
	err = r.c.WaitFor("the end offset", func(ctx context.Context) error {
		listed, err := r.c.Admin.ListEndOffsets(ctx, topic)
		end = listed[topic][0].Offset
		return errors.Join(err, listed.Error())
	})
	if err == nil && end != records {
		err = fmt.Errorf("%s has %d of %d acknowledged records, although broker %d had all of them", topic, end, records, follower.ID)
	}
	return nil, err
}

// produceOneByOne writes records with acks=all, each in a batch of its own.
func (r *run) produceOneByOne(topic string, records int) error {
	client, err := kgo.NewClient(r.c.ClientOptions(topic, kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0))...)
	if err != nil {
		return err
	}
	defer client.Close()
	for range records {
		if err := client.ProduceSync(context.Background(), &kgo.Record{Value: []byte("order")}).FirstErr(); err != nil {
			return err
		}
	}
	return nil
}

// waitForInSync waits until the first partition of a topic has a leader and so many replicas in sync.
func (r *run) waitForInSync(topic string, count int) (p kadm.PartitionDetail, err error) {
	err = r.c.WaitFor(fmt.Sprintf("%d replicas of %s in sync", count, topic), func(ctx context.Context) error {
		topics, err := r.c.Admin.ListTopics(ctx, topic)
		p = topics[topic].Partitions[0]
		if err == nil && (p.Leader <= 0 || len(p.ISR) != count) {
			err = fmt.Errorf("leader %d, ISR %v", p.Leader, p.ISR)
		}
		return err
	})
	return p, err
}

// loseHalfOfLog ends a broker as a power cut does, and removes the second half of the first partition of a topic.
func (r *run) loseHalfOfLog(n *cluster.Node, topic string) error {
	if r.Machines {
		_, err := cutPower(n)
		for _, d := range n.Disks {
			err = errors.Join(err, d.Repair())
		}
		if err != nil {
			return err
		}
	} else {
		n.Kill()
	}
	for _, dir := range n.Partitions(topic + "-0") {
		segment := filepath.Join(dir, "00000000000000000000.log")
		info, err := os.Stat(segment)
		if err == nil {
			err = os.Truncate(segment, info.Size()/2)
		}
		if err == nil {
			err = os.Remove(filepath.Join(filepath.Dir(dir), ".barnabas-progress")) // a reboot makes its notes invalid
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}
