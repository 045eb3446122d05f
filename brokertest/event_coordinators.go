package brokertest

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// coordinatorOf returns the partition of an internal topic that a key maps to, and the leader of that partition. It waits
// until the leader has loaded its coordinator state.
func (c *cluster) coordinatorOf(ctx context.Context, topic, key string) (protocol.TopicPartition, *Broker, error) {
	t := c.metadataStore().Image().Topic(topic)
	if t == nil {
		return protocol.TopicPartition{}, nil, fmt.Errorf("no client has used %q yet", key)
	}
	tp := protocol.TopicPartition{Topic: topic, Partition: coordinator.PartitionOf(key, int32(len(t.Partitions)))}
	b := c.broker(t.Partitions[tp.Partition].Leader)
	if b == nil || b.stopped.Load() {
		return tp, nil, fmt.Errorf("%q has no coordinator", key)
	}
	if topic == metadata.OffsetsTopic {
		return tp, b, inspect.Broker(b).Parts().Groups.WaitLoaded(ctx)
	}
	return tp, b, inspect.Broker(b).Parts().Transactions.WaitLoaded(ctx)
}

func (c *cluster) moveCoordinator(ctx context.Context, e Event) (int32, error) {
	topic, key := metadata.OffsetsTopic, e.Group
	switch {
	case (e.Group == "") == (e.TransactionalID == ""):
		return noBroker, errors.New("it needs either group or transactionalId")
	case e.Group == "":
		topic, key = metadata.TransactionStateTopic, e.TransactionalID
	}
	tp, _, err := c.coordinatorOf(ctx, topic, key)
	if err != nil {
		return noBroker, err
	}
	to, err := c.moveLeader(ctx, tp, e.Broker)
	if err == nil {
		_, _, err = c.coordinatorOf(ctx, topic, key)
	}
	return to, err
}

// member is a member of a group of any kind.
type member struct {
	id, clientID string
	leave        kmsg.Request // the request with which the member leaves; nil for the classic protocol
}

// expireSessions makes members leave by sending leave requests on their behalf. For the group, this has the same effect as
// expired sessions.
func (c *cluster) expireSessions(ctx context.Context, e Event) (int32, error) {
	_, b, err := c.coordinatorOf(ctx, metadata.OffsetsTopic, e.Group)
	if err != nil {
		return noBroker, err
	}
	client, err := c.client()
	if err != nil {
		return noBroker, err
	}
	defer client.Close()
	at := client.Broker(int(b.id()))
	members, err := membersOf(ctx, at, e.Group)
	if err != nil {
		return noBroker, err
	}
	// The classic members leave together, so that none of them is notified of a rebalance first.
	classic := &kmsg.LeaveGroupRequest{Group: e.Group}
	for _, m := range members {
		if e.ClientID != "" && m.clientID != e.ClientID {
			continue
		}
		classic.Members = append(classic.Members, kmsg.LeaveGroupRequestMember{MemberID: m.id})
		if m.leave != nil {
			if _, err := at.Request(ctx, m.leave); err != nil {
				return noBroker, err
			}
		}
	}
	if len(classic.Members) == 0 {
		return noBroker, fmt.Errorf("group %s has no such member", e.Group)
	}
	if _, err := at.Request(ctx, classic); err != nil { // a consumer group can have classic members too
		return noBroker, err
	}
	return noBroker, c.waitForCoordinators(ctx)
}

// leaveEpoch is the member epoch of a heartbeat by which a member leaves.
const leaveEpoch = -1

// membersOf asks a coordinator for the members of a group. It tries the describe request of each kind of group in turn,
// because each request finds only groups of its own kind.
func membersOf(ctx context.Context, at *kgo.Broker, group string) (members []member, err error) {
	groups := []string{group}
	for _, describe := range []kmsg.Request{&kmsg.ConsumerGroupDescribeRequest{Groups: groups}, &kmsg.DescribeGroupsRequest{Groups: groups},
		&kmsg.ShareGroupDescribeRequest{GroupIDs: groups}, &kmsg.StreamsGroupDescribeRequest{Groups: groups}} {
		response, err := at.Request(ctx, describe)
		if err != nil {
			return nil, err
		}
		switch r := response.(type) {
		case *kmsg.DescribeGroupsResponse:
			for _, m := range r.Groups[0].Members {
				members = append(members, member{id: m.MemberID, clientID: m.ClientID, leave: nil})
			}
		case *kmsg.ConsumerGroupDescribeResponse:
			for _, m := range r.Groups[0].Members {
				members = append(members, member{id: m.MemberID, clientID: m.ClientID,
					leave: &kmsg.ConsumerGroupHeartbeatRequest{Group: group, MemberID: m.MemberID,
						MemberEpoch: leaveEpoch, InstanceID: m.InstanceID, RebalanceTimeoutMillis: -1}})
			}
		case *kmsg.ShareGroupDescribeResponse:
			for _, m := range r.Groups[0].Members {
				members = append(members,
					member{id: m.MemberID, clientID: m.ClientID, leave: &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: m.MemberID, MemberEpoch: leaveEpoch}})
			}
		case *kmsg.StreamsGroupDescribeResponse:
			for _, m := range r.Groups[0].Members {
				members = append(members, member{id: m.MemberID, clientID: m.ClientID,
					leave: &kmsg.StreamsGroupHeartbeatRequest{Group: group, MemberID: m.MemberID,
						MemberEpoch: leaveEpoch, InstanceID: m.InstanceID, RebalanceTimeoutMillis: -1}})
			}
		}
		if len(members) > 0 {
			break
		}
	}
	return members, nil
}

// findTransaction returns the coordinator of a transactional id, and the id's state.
func (c *cluster) findTransaction(ctx context.Context, id string) (*txn.Coordinator, txn.Description, error) {
	_, b, err := c.coordinatorOf(ctx, metadata.TransactionStateTopic, id)
	if err != nil {
		return nil, txn.Description{}, err
	}
	transactions := inspect.Broker(b).Parts().Transactions
	d, code := transactions.Describe(id)
	if code != protocol.None {
		return nil, d, fmt.Errorf("%s: %w", id, code)
	}
	return transactions, d, nil
}

// fenceProducer does what a new producer with the same transactional id does first.
func (c *cluster) fenceProducer(ctx context.Context, e Event) (int32, error) {
	transactions, d, err := c.findTransaction(ctx, e.TransactionalID)
	if err != nil {
		return noBroker, err
	}
	return noBroker, retryUntilOK(ctx, func() error {
		done := make(chan protocol.ErrorCode, 1)
		transactions.InitProducerID(ctx, coordinator.NoOwner, e.TransactionalID, d.TimeoutMs,
			txn.NoProducer, func(_ txn.Producer, code protocol.ErrorCode) { done <- code })
		select {
		case code := <-done:
			if code != protocol.None { // retry: the code is CONCURRENT_TRANSACTIONS until the open transaction is aborted
				return code
			}
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

func (c *cluster) abortTransaction(ctx context.Context, e Event) (int32, error) {
	transactions, open, err := c.findTransaction(ctx, e.TransactionalID)
	if err != nil {
		return noBroker, err
	}
	if open.State != txn.Ongoing {
		return noBroker, fmt.Errorf("%s has no open transaction: it is %v", e.TransactionalID, open.State)
	}
	var ended txn.Description
	err = retryUntilOK(ctx, func() error {
		ended, _ = transactions.Describe(e.TransactionalID)
		if ended.State == txn.Ongoing && ended.Producer == open.Producer {
			transactions.TimeOut(e.TransactionalID) // repeated, because it has no effect while a partition is being added
		} else if ended.State != txn.PrepareAbort {
			return nil
		}
		return fmt.Errorf("the transaction is %v", ended.State)
	})
	if err == nil && (ended.State == txn.PrepareCommit || ended.State == txn.CompleteCommit) {
		err = errors.New("the producer has committed the transaction first")
	}
	return noBroker, err
}
