package broker

import (
	"context"
	"encoding/binary"
	"reflect"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/barnabas-broker/barnabas/replication"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// controllerDirectedStore is a metadata store for a cluster whose controller sends commands to each broker, as in ZooKeeper
// clusters. With other stores, a broker derives the roles of its replicas from the metadata.
type controllerDirectedStore interface {
	// Direct registers the function f, which executes the controller's commands. f is called with the commands that are
	// currently in force, and then with all later ones. It returns an error for each command, or nil if all succeeded.
	Direct(f func(*metadata.Image, []metadata.ReplicaCommand) []error)
	// HasSession reports whether the session in which this broker has got its roles is certainly alive.
	HasSession() bool
	// HandleRequest serves one of the requests that brokers of such a cluster send each other.
	HandleRequest(ctx context.Context, r kmsg.Request) kmsg.Response
}

// controllerDirectedAPITable returns the API table of a broker with a controllerDirectedStore. It adds the requests that brokers of such a cluster
// send to each other.
func controllerDirectedAPITable() []api {
	rows := apiTable()
	for _, key := range []int16{protocol.KeyLeaderAndISR, protocol.KeyStopReplica, protocol.KeyUpdateMetadata, protocol.KeyControlledShutdown,
		protocol.KeyAlterPartition, protocol.KeyAllocateProducerIDs} {
		s := schema.Lookup(key)
		rows = append(rows, api{API: network.API{Key: key, Name: s.Name, Min: s.Min, Max: s.Max}, handle: (*handlers).handleInterBrokerRequest,
			needs: needs(newPermission(acl.ClusterAction, acl.ClusterResource))})
	}
	return rows
}

// handleInterBrokerRequest serves API keys 4 to 7, 56 and 67: requests of the controller and of other brokers in clusters on
// ZooKeeper. Needs ClusterAction on the cluster.
func (h *handlers) handleInterBrokerRequest(r *network.Request) {
	if !h.Authorize(r, acl.ClusterAction, acl.Cluster()) {
		resp := r.Msg.ResponseKind()
		setErrorCode(resp, protocol.ErrClusterAuthorizationFailed)
		r.Reply(resp)
		return
	}
	request.ExemptFromQuota(r)
	if stop, ok := r.Msg.(*kmsg.StopReplicaRequest); ok && r.Version >= 4 {
		// kmsg decodes the two fields after the controller id in the wrong order.
		stop.IsKRaftController, stop.ControllerEpoch = r.Body[4] != 0, int32(binary.BigEndian.Uint32(r.Body[5:]))
	}
	var resp kmsg.Response
	var err error
	r.Wait(network.ForStore, network.OwnDeadline, func(ctx context.Context) {
		resp = h.directed.HandleRequest(ctx, r.Msg)
		// The controller frees the name of a deleted topic after this response, so the logs must be gone.
		if r.Key == protocol.KeyStopReplica {
			err = h.updates.wait(ctx)
		}
	})
	if err != nil {
		r.HangUp(err)
		return
	}
	r.Reply(resp)
}

// setErrorCode sets the top-level error code of a response. The response must have a field ErrorCode.
func setErrorCode(resp kmsg.Response, code protocol.ErrorCode) {
	reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").SetInt(int64(code))
}

// submitControllerCommands is applyControllerCommands, but does not wait for a disk that stalls. Commands that are held up count as
// successful. If one of them fails later, a heartbeat reports its replica.
func (b *Broker) submitControllerCommands(image *metadata.Image, asked []metadata.ReplicaCommand) []error {
	topics := map[string]bool{}
	for i := range asked {
		topics[asked[i].Topic] = true
	}
	var errs []error
	if b.updates.run(topics, func() { errs = b.applyControllerCommands(image, asked) }) {
		return errs
	}
	return make([]error, len(asked))
}

// applyControllerCommands executes commands of the controller and returns an error for each, in the same order.
func (b *Broker) applyControllerCommands(image *metadata.Image, asked []metadata.ReplicaCommand) []error {
	errs := make([]error, len(asked))
	before := make([]int32, len(asked)) // for each command, the replica's previous leader epoch, or -1 if there was no replica
	kept := make([]metadata.ReplicaCommand, 0, len(asked))
	places := make([]int, 0, len(asked))
	for i := range asked {
		before[i], errs[i] = b.rejectStaleCommand(&asked[i])
		if errs[i] == nil {
			kept, places = append(kept, asked[i]), append(places, i)
		}
	}
	for i, err := range b.Replicas.Apply(replication.CommandsFor(kept, b.NodeID), b.topicSettings(image)) {
		errs[places[i]] = err
	}
	b.node.SetAside(b.logsToSetAside(kept))
	b.node.ResumeMoves()
	b.node.StartWantedMoves()
	leads := false
	for i := range asked {
		c := &asked[i]
		if errs[i] != nil {
			continue
		}
		beginsToLead := c.State != nil && c.State.Leader == b.NodeID && c.State.LeaderEpoch != before[i]
		if beginsToLead && len(c.State.Replicas) > 1 {
			leads = true
		}
		switch coordinator := b.coordinatorOf(c.Topic); {
		case coordinator == nil:
		case c.State == nil:
			coordinator.Resign(c.Partition, -1)
		case c.State.LeaderEpoch != before[i]:
			notifyCoordinatorOfLeader(coordinator, c.Partition, before[i], c.State, b.NodeID)
		}
	}
	if leads {
		b.fetches.HurryFollowers()
	}
	for i := range asked { // a storage error overrides any other, because it makes the controller elect another leader
		if p := b.Replicas.Get(asked[i].Topic, asked[i].Partition); asked[i].State != nil && p != nil && p.HasFailed() {
			errs[i] = protocol.ErrKafkaStorageError
		}
	}
	return errs
}

// logsToSetAside returns the logs of the stopped replicas whose commands have SetsAside.
func (b *Broker) logsToSetAside(commands []metadata.ReplicaCommand) (strays []*log.Log) {
	for i := range commands {
		c := &commands[i]
		if !c.SetsAside || b.Replicas.Get(c.Topic, c.Partition) != nil {
			continue
		}
		if l := b.logs.Get(c.TopicPartition); l != nil {
			strays = append(strays, l)
		}
	}
	return strays
}

// rejectStaleCommand rejects a command that is not newer than the replica's current role. It returns the replica's leader epoch,
// or -1 if there is no replica.
//
// The log's topic id may differ from the command's. Usually that means that the log belongs to an earlier topic with the
// same name, and package replication sets that log aside and starts a new one. But the topic may also have lost its id, for
// example because a Kafka 2.7 tool rewrote its znode. The command is therefore rejected, and the log kept, if the log may
// have records that no other replica has.
func (b *Broker) rejectStaleCommand(c *metadata.ReplicaCommand) (leaderEpoch int32, err error) {
	leaderEpoch = -1
	if l := b.logs.Get(c.TopicPartition); c.State != nil && l != nil && !c.TopicID.IsZero() && !l.TopicID().IsZero() && l.TopicID() != c.TopicID {
		if !c.IsNew && c.State.InISR(b.NodeID) {
			return leaderEpoch, b.rejectOtherTopicID(c, l)
		}
		return leaderEpoch, nil
	}
	p := b.Replicas.Get(c.Topic, c.Partition)
	if p == nil {
		return leaderEpoch, nil
	}
	role := p.Role()
	if c.State == nil {
		return role.LeaderEpoch, nil
	}
	isStaleInEpoch := c.State.LeaderEpoch == role.LeaderEpoch && c.State.PartitionEpoch <= role.PartitionEpoch
	bringsID := !c.TopicID.IsZero() && p.TopicID.IsZero() && b.Replicas.GetByID(c.TopicID, c.Partition) == nil
	if c.State.LeaderEpoch < role.LeaderEpoch || (isStaleInEpoch && !bringsID) {
		return role.LeaderEpoch, protocol.ErrStaleControllerEpoch
	}
	return role.LeaderEpoch, nil
}

// rejectOtherTopicID returns the error for a command whose partition has a log with another topic id, and logs what the operator can do.
//
// A replica that is running goes on in its old role. But if the broker has just started, the partition has no replica here. We then
// return a storage error, because that is the only error after which the controller takes a replica offline. Otherwise this broker
// would stay in the ISR, or even be the leader of a partition that it does not serve, and the cluster would count as healthy.
func (b *Broker) rejectOtherTopicID(c *metadata.ReplicaCommand, l *log.Log) error {
	b.Logger.Error("a partition's log has another topic id than the controller's; stop the broker, and then remove the directory if it belongs to "+
		"a deleted topic, or only its file partition.metadata if the topic has got a new id",
		"topic", c.Topic, "partition", c.Partition, "found", l.TopicID().String(), "expected", c.TopicID.String(), "dir", l.Dir())
	if b.Replicas.Get(c.Topic, c.Partition) == nil {
		return protocol.ErrKafkaStorageError
	}
	return protocol.ErrInconsistentTopicID
}
