//go:build peers

package faults

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// electUncleanly elects a replica of a tiered partition that lacks uploaded records. It must go on after them, so that no record
// is lost and no offset is used twice. The partition is of a topic of its own, because the ledgers allow no loss, and an unclean
// election does lose what was not uploaded.
func electUncleanly(r *run, _ *cluster.Node) (heal func() error, err error) {
	const records = 50 // before the follower stops, before the leader is killed, and after the election
	topic := fmt.Sprint("unclean-", r.counts["uncleanElection"])
	config := map[string]*string{"remote.storage.enable": new("true"), "min.insync.replicas": new("1")}
	if _, err := r.c.Admin.CreateTopic(context.Background(), 1, 2, config, topic); err != nil {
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
	if err := r.produceOneByOne(topic, records); err != nil {
		return nil, err
	}
	if err := r.waitForUpload(topic, 2*records); err != nil {
		return nil, err
	}
	leader.Kill()
	if err := follower.Start(); err != nil {
		return nil, err
	}
	if err := r.forceLeader(topic, follower.ID); err != nil {
		return nil, err
	}
	if err := r.produceOneByOne(topic, records); err != nil {
		return nil, err
	}
	if err := leader.Start(); err != nil {
		return nil, err
	}
	if _, err := r.waitForInSync(topic, 2); err != nil {
		return nil, err
	}
	return nil, r.readAllOf(topic, 3*records)
}

// waitForUpload waits until the object store has the first partition of a topic up to an offset.
func (r *run) waitForUpload(topic string, end int64) error {
	return r.c.WaitFor("the upload of "+topic, func(ctx context.Context) error {
		listed, err := r.c.Admin.ListLatestRemoteOffsets(ctx, topic)
		if err := errors.Join(err, listed.Error()); err != nil {
			return err
		}
		if last := listed[topic][0].Offset; last != end-1 {
			return fmt.Errorf("the last uploaded offset is %d", last)
		}
		return nil
	})
}

// forceLeader asks for unclean elections until a broker leads the first partition of a topic.
func (r *run) forceLeader(topic string, id int32) error {
	return r.c.WaitFor("an unclean election", func(ctx context.Context) error {
		if _, err := r.c.Admin.ElectLeaders(ctx, kadm.ElectLiveReplica, kadm.TopicsSet{topic: {0: {}}}); err != nil {
			return err
		}
		topics, err := r.c.Admin.ListTopics(ctx, topic)
		if leader := topics[topic].Partitions[0].Leader; err == nil && leader != id {
			return fmt.Errorf("broker %d leads", leader)
		}
		return err
	})
}

// readAllOf checks that the first partition of a topic has a record at each offset below end.
func (r *run) readAllOf(topic string, end int64) error {
	client, err := kgo.NewClient(r.c.ClientOptions(topic, kgo.ConsumeTopics(topic))...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), cluster.WaitTimeout)
	defer cancel()
	var next int64
	for next < end && ctx.Err() == nil {
		for _, record := range client.PollFetches(ctx).Records() {
			if record.Offset != next {
				return fmt.Errorf("a consumer of %s goes from offset %d to %d", topic, next, record.Offset)
			}
			next++
		}
	}
	if next != end {
		return fmt.Errorf("%s has %d of %d acknowledged records", topic, next, end)
	}
	return nil
}
