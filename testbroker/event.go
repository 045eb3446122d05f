package testbroker

import "errors"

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

// Cause makes an event happen, and returns once it has taken effect and all running brokers know of it. It returns the id of
// the new leader, the new coordinator or the affected broker, and -1 for other events. An impossible event fails the test.
// SessionExpires needs a listener without TLS and authentication.
//
//	b.Cause(testbroker.Event{Kind: testbroker.NewLeader, Topic: "orders"})
func (b *Broker) Cause(e Event) (broker int32) {
	b.test().Helper()
	result := struct {
		Broker int32 `json:"broker"`
	}{Broker: -1}
	b.failOnError(b.call("POST", "/events", e, &result))
	return result.Broker
}

// Stop stops the broker cleanly, if it runs, and keeps its data and ports. It is the event [BrokerDown], so more than half of the
// brokers of a cluster must keep running. A broker that is still running when the test ends is stopped automatically.
func (b *Broker) Stop() {
	b.test().Helper()
	err := b.call("POST", "/events", Event{Kind: BrokerDown, Broker: b.id}, nil)
	var rejected *rejection
	wasDown := errors.As(err, &rejected) && rejected.isBrokerDown
	if !wasDown {
		b.failOnError(err)
	}
}

// Restart stops the broker as [Broker.Stop] does, and starts it again over the same data and on the same ports. It returns when
// the broker's replicas are in sync.
func (b *Broker) Restart() {
	b.test().Helper()
	b.Stop()
	b.Cause(Event{Kind: BrokerUp, Broker: b.id})
}
