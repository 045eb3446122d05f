package brokertest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// EventKind says what happens in an [Event].
type EventKind string

// The kinds of events, and the fields of [Event] that each takes. Events that move a leader or a coordinator, or that affect
// replication, need more than one broker.
const (
	// NewLeader makes another in-sync replica the preferred leader of Event.Partition of Event.Topic, and elects it. If
	// Event.Broker is set, that broker becomes the leader.
	NewLeader EventKind = "newLeader"
	// BrokerDown stops Event.Broker cleanly. In a cluster, more than half of the brokers must keep running.
	BrokerDown EventKind = "brokerDown"
	// BrokerUp starts Event.Broker again, with its data and on its ports, and waits until its replicas are in sync.
	BrokerUp EventKind = "brokerUp"
	// CoordinatorMoves moves Event.Group or Event.TransactionalID to another coordinator, which is Event.Broker if that is
	// set.
	CoordinatorMoves EventKind = "coordinatorMoves"
	// ReplicasOutOfSync stops the followers on Event.Broker, and takes that broker out of every ISR that has another member.
	ReplicasOutOfSync EventKind = "replicasOutOfSync"
	// ReplicasInSync lets the followers on Event.Broker fetch again, and waits until they are in sync.
	ReplicasInSync EventKind = "replicasInSync"
	// DiskFull makes the disk of Event.Broker appear full. Producers get KAFKA_STORAGE_ERROR; reads and offset commits
	// still work.
	DiskFull EventKind = "diskFull"
	// DiskFreed ends DiskFull on Event.Broker.
	DiskFreed EventKind = "diskFreed"
	// SessionExpires removes the members of Event.Group. If Event.ClientID is set, it removes only the members with that id.
	SessionExpires EventKind = "sessionExpires"
	// ProducerFenced gives Event.TransactionalID to a new producer, which aborts an open transaction.
	ProducerFenced EventKind = "producerFenced"
	// TransactionAborted has the coordinator abort the open transaction of Event.TransactionalID, as if it had timed out.
	TransactionAborted EventKind = "transactionAborted"
)

// Event is something that happens to a cluster. [Broker.Cause] really puts the brokers into the resulting state, so clients
// get genuine responses rather than faked ones.
type Event struct {
	Kind            EventKind `json:"event"`
	Broker          int32     `json:"broker,omitempty"` // broker id; events that affect a broker default to the first one
	Topic           string    `json:"topic,omitempty"`
	Partition       int32     `json:"partition,omitempty"`
	Group           string    `json:"group,omitempty"`
	ClientID        string    `json:"clientId,omitempty"`
	TransactionalID string    `json:"transactionalId,omitempty"`
}

// noBroker is the result of an event that is not about a broker.
const noBroker = -1

// eventKinds lists, for each kind, the required and the optional fields by their JSON names, and the function that causes
// it.
var eventKinds = map[EventKind]struct {
	needs, takes string
	cause        func(*cluster, context.Context, Event) (broker int32, err error)
}{
	NewLeader:          {"topic", "partition broker", (*cluster).moveLeaderForEvent},
	BrokerDown:         {"", "broker", onBroker((*Broker).stopForEvent)},
	BrokerUp:           {"", "broker", onBroker((*Broker).restartForEvent)},
	CoordinatorMoves:   {"", "group transactionalId broker", (*cluster).moveCoordinator},
	ReplicasOutOfSync:  {"", "broker", onBroker((*Broker).pauseFollowers)},
	ReplicasInSync:     {"", "broker", onBroker((*Broker).resumeFollowers)},
	DiskFull:           {"", "broker", onBroker(func(b *Broker, _ context.Context) error { return b.setDiskFull(true) })},
	DiskFreed:          {"", "broker", onBroker(func(b *Broker, _ context.Context) error { return b.setDiskFull(false) })},
	SessionExpires:     {"group", "clientId", (*cluster).expireSessions},
	ProducerFenced:     {"transactionalId", "", (*cluster).fenceProducer},
	TransactionAborted: {"transactionalId", "", (*cluster).abortTransaction},
}

// Cause makes an event happen, and returns once it has taken effect and all running brokers know of it. It returns the id of
// the new leader, the new coordinator or the affected broker, and -1 for other events. An impossible event fails the test.
// SessionExpires needs a listener without TLS and authentication.
//
//	b.Cause(brokertest.Event{Kind: brokertest.NewLeader, Topic: "orders"})
func (b *Broker) Cause(e Event) (broker int32) {
	if b.t != nil {
		b.t.Helper()
	}
	broker, err := b.triggerEvent(context.Background(), e)
	b.failOnError(err)
	return broker
}

func (c *cluster) triggerEvent(ctx context.Context, e Event) (broker int32, err error) {
	kind, ok := eventKinds[e.Kind]
	if !ok {
		return noBroker, fmt.Errorf("there is no event %q; the events are %v", e.Kind, slices.Sorted(maps.Keys(eventKinds)))
	}
	for field, isSet := range map[string]bool{"broker": e.Broker != 0, "topic": e.Topic != "", "partition": e.Partition != 0,
		"group": e.Group != "", "clientId": e.ClientID != "", "transactionalId": e.TransactionalID != ""} {
		switch {
		case field == kind.needs && !isSet:
			return noBroker, fmt.Errorf("%s needs %s", e.Kind, field)
		case field != kind.needs && isSet && !slices.Contains(strings.Fields(kind.takes), field):
			return noBroker, fmt.Errorf("%s does not take the field %s", e.Kind, field)
		}
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	if len(c.runningBrokers()) == 0 && e.Kind != BrokerUp {
		return noBroker, errAllStopped
	}
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	if err = awaitMetadata(ctx, c.runningBrokers()); err == nil {
		broker, err = kind.cause(c, ctx, e)
	}
	if err != nil {
		return noBroker, fmt.Errorf("%s: %w", e.Kind, err)
	}
	return broker, awaitMetadata(ctx, c.runningBrokers())
}

// onBroker adapts f to the cause function of an event that affects one broker.
func onBroker(f func(*Broker, context.Context) error) func(*cluster, context.Context, Event) (int32, error) {
	return func(c *cluster, ctx context.Context, e Event) (int32, error) {
		b := c.brokers[0]
		if e.Broker != 0 {
			if b = c.broker(e.Broker); b == nil {
				return noBroker, fmt.Errorf("there is no broker %d", e.Broker)
			}
		}
		return b.id(), f(b, ctx)
	}
}

// broker returns the broker with an id, or nil.
func (c *cluster) broker(id int32) *Broker {
	for _, b := range c.brokers {
		if b.id() == id {
			return b
		}
	}
	return nil
}

var (
	errStopped    = errors.New("the broker is down")
	errAllStopped = errors.New("no broker runs")
	errAlone      = errors.New("this needs a cluster: start three brokers")
)

func (b *Broker) stopForEvent(ctx context.Context) error {
	switch {
	case b.stopped.Load():
		return errStopped
	case len(b.brokers) > 1 && 2*(len(b.runningBrokers())-1) <= len(b.brokers):
		return errors.New("more than half of the brokers must keep running, or the cluster has no controller")
	}
	if err := b.stopKeepingPorts(); err != nil {
		return err
	}
	return b.awaitRunning(ctx)
}

func (b *Broker) restartForEvent(ctx context.Context) error {
	if !b.stopped.Load() {
		return errors.New("the broker runs")
	}
	if err := b.stopKeepingPorts(); err != nil { // Stop does not record the ports, so stopKeepingPorts does it now
		return err
	}
	if err := b.resume(); err != nil {
		return err
	}
	if err := b.awaitRunning(ctx); err != nil || b.lagging.Load() || b.disk.full.Load() {
		return err
	}
	return b.awaitInSync(ctx)
}

func (b *Broker) setDiskFull(full bool) error {
	if b.stopped.Load() {
		return errStopped
	}
	b.disk.full.Store(full)
	inspect.Broker(b).Parts().Logs.RunSpaceCheck()
	return nil
}
