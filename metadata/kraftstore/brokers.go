package kraftstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// RegisterBroker implements metadata.Store. A newly registered broker always starts out fenced.
//
// After a restart, even a clean one, the controllers reject the new process until the session of the old one has expired, 9
// seconds after its last heartbeat. Reusing the old incarnation id would avoid this wait. But the controllers would then
// keep the old registration, which is marked as in controlled shutdown, so no leader would add the broker to an ISR.
func (s *Store) RegisterBroker(ctx context.Context, in metadata.BrokerRegistration) (epoch int64, err error) {
	if err := checkEndpoints(in.Endpoints); err != nil {
		return 0, err
	}
	image := s.Image()
	if in.ClusterID != "" && in.ClusterID != image.ClusterID() {
		return 0, protocol.ErrInconsistentClusterID
	}
	r := kmsg.NewPtrBrokerRegistrationRequest()
	r.Version = r.MaxVersion()
	r.BrokerID = in.ID
	r.ClusterID = image.ClusterID()
	r.IncarnationID = in.Incarnation
	r.PreviousBrokerEpoch = -1
	if s.registered.Load() < 0 {
		r.PreviousBrokerEpoch = s.opts.StoppedEpoch
	}
	for _, e := range in.Endpoints {
		r.Listeners = append(r.Listeners,
			kmsg.BrokerRegistrationRequestListener{Name: e.Name, Host: e.Host, Port: uint16(e.Port), SecurityProtocol: int16(e.SecurityProtocol)})
	}
	features := s.opts.Features // unlike in.Features, these are limited to what this store supports
	if knowsCordonedDirs(image) {
		// The controllers only store these. They tell all our brokers that this one can be cordoned.
		features = slices.Concat(features, metadata.DirRanges((&metadata.Broker{Features: in.Features}).DirPaths()))
	}
	for _, f := range features {
		r.Features = append(r.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.Min, MaxSupportedVersion: f.Max})
	}
	if in.Rack != "" {
		r.Rack = &in.Rack
	}
	for _, id := range in.LogDirs {
		if s.opts.HasDirectory == nil || s.opts.HasDirectory(id) {
			r.LogDirs = append(r.LogDirs, id)
		}
	}
	resp, _, err := s.runBrokerCommand(ctx, r)
	if err != nil {
		return 0, err
	}
	registered := resp.(*kmsg.BrokerRegistrationResponse)
	if registered.ErrorCode != 0 {
		return 0, protocol.ErrorCode(registered.ErrorCode)
	}
	s.registered.Store(registered.BrokerEpoch)
	return registered.BrokerEpoch, nil
}

// knowsCordonedDirs reports whether the controllers keep new replicas away from a broker whose heartbeats say that all its
// directories are cordoned (KIP-1066).
func knowsCordonedDirs(image *metadata.Image) bool {
	const release43 = 30
	return image.Feature("metadata.version") >= release43
}

// BrokerEpoch returns the epoch of this broker's registration, -1 if it has none.
func (s *Store) BrokerEpoch() int64 { return s.registered.Load() }

// checkEndpoints returns an error for a listener that the controllers would not accept. Some controllers do not reject such
// a registration, but treat it as an internal error and resign.
func checkEndpoints(endpoints []metadata.Endpoint) error {
	if len(endpoints) == 0 {
		return protocol.Errorf(protocol.ErrInvalidRegistration, "no listener is advertised")
	}
	for i, e := range endpoints {
		switch {
		case e.Name == "" || e.Host == "" || len(e.Name) > 255 || len(e.Host) > 255 || e.Port <= 0 || e.Port > 65535,
			e.SecurityProtocol < metadata.Plaintext || e.SecurityProtocol > metadata.SASLSSL:
			return protocol.Errorf(protocol.ErrInvalidRegistration, "the advertised address of listener %q is invalid: %q, port %d", e.Name, e.Host, e.Port)
		case slices.ContainsFunc(endpoints[:i], func(other metadata.Endpoint) bool { return other.Name == e.Name }):
			return protocol.Errorf(protocol.ErrInvalidRegistration, "two listeners are called %q", e.Name)
		}
	}
	return nil
}

// Heartbeat implements metadata.Store.
func (s *Store) Heartbeat(ctx context.Context, h metadata.BrokerHeartbeat) (metadata.BrokerHeartbeatResult, error) {
	// Send the heartbeat even if the failed replicas cannot be reported. Without heartbeats the broker would be fenced, and
	// would also lose the leadership of its healthy partitions.
	if err := s.reportFailedReplicas(ctx, &h); err != nil && time.Since(time.UnixMilli(s.warned.Swap(time.Now().UnixMilli()))) > heartbeatWarnings {
		s.logger.Warn("cannot report failed replicas to the controller, will try again", "replicas", len(h.FailedReplicas), "err", err)
	}
	r := kmsg.NewPtrBrokerHeartbeatRequest()
	r.Version = r.MaxVersion()
	r.BrokerID = h.ID
	r.BrokerEpoch = h.Epoch
	r.CurrentMetadataOffset = s.applied.Load()
	r.WantFence, r.WantShutdown = h.WantFence, h.WantShutDown
	for _, id := range h.OfflineDirs {
		r.OfflineLogDirs = append(r.OfflineLogDirs, id)
	}
	if s.opts.CordonedDirs != nil && knowsCordonedDirs(s.Image()) {
		r.CordonedLogDirs = [][16]byte{} // nil would mean that nothing has changed
		for _, id := range s.opts.CordonedDirs() {
			r.CordonedLogDirs = append(r.CordonedLogDirs, id)
		}
	}
	resp, _, err := s.quorum.askController(ctx, r)
	if err != nil {
		return metadata.BrokerHeartbeatResult{}, commandError(err)
	}
	beat := resp.(*kmsg.BrokerHeartbeatResponse)
	if beat.ErrorCode != 0 {
		return metadata.BrokerHeartbeatResult{}, protocol.ErrorCode(beat.ErrorCode)
	}
	if known := s.Image().Broker(h.ID); known == nil || known.Fenced != beat.IsFenced || h.AsksToStop {
		err = s.catchUp(ctx) // most heartbeats change nothing, and need not wait
	}
	return metadata.BrokerHeartbeatResult{IsCaughtUp: beat.IsCaughtUp, IsFenced: beat.IsFenced, ShouldShutDown: beat.ShouldShutdown}, err
}

// ReadTopics returns an image that has all changes that were committed before the call.
func (s *Store) ReadTopics(ctx context.Context) (*metadata.Image, error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	return s.Image(), nil
}

// heartbeatWarnings is how long reportFailedReplicas must have been free of errors before its next error is logged.
const heartbeatWarnings = 10 * time.Second

// reportFailedReplicas notifies the controllers of replicas that have failed individually. The heartbeat can only report the
// failure of a whole directory. So these replicas are assigned to the special directory id DirectoryLost, which makes the
// controllers move leadership to other replicas. When a replica is back in service, the broker assigns it to its real
// directory again.
func (s *Store) reportFailedReplicas(ctx context.Context, h *metadata.BrokerHeartbeat) error {
	lost := metadata.AssignReplicasToDirs{Broker: h.ID, Epoch: h.Epoch}
	image := s.Image()
	for _, tp := range h.FailedReplicas {
		if p := image.Partition(tp); p != nil && p.HasReplica(h.ID) && p.Directory(h.ID) != metadata.DirectoryLost {
			lost.Assignments = append(lost.Assignments,
				metadata.DirAssignment{Directory: metadata.DirectoryLost, TopicID: image.Topic(tp.Topic).ID, Partition: tp.Partition})
		}
	}
	if len(lost.Assignments) == 0 {
		return nil
	}
	results, err := s.AssignReplicasToDirs(ctx, lost)
	for _, r := range results {
		if r.Err != nil {
			s.logger.Warn("the controller rejected the report of a failed replica", "topicId", r.TopicID, "partition", r.Partition, "err", r.Err)
		}
	}
	return err
}

// UnregisterBroker implements metadata.Store.
func (s *Store) UnregisterBroker(ctx context.Context, id int32) error {
	r := kmsg.NewPtrUnregisterBrokerRequest()
	r.BrokerID = id
	known := s.Image().Broker(id)
	resp, mayRepeat, err := s.runCommand(ctx, r)
	if err != nil {
		return err
	}
	removed := resp.(*kmsg.UnregisterBrokerResponse)
	if mayRepeat && protocol.ErrorCode(removed.ErrorCode) == protocol.ErrBrokerIDNotRegistered && known != nil {
		return nil // an earlier attempt removed it
	}
	return errorOf(removed.ErrorCode, removed.ErrorMessage)
}

// AllocateProducerIDs implements metadata.Store. If the active controller changes during the request, a block of ids may be
// allocated and never used, which is harmless.
func (s *Store) AllocateProducerIDs(ctx context.Context, broker int32, epoch int64) (metadata.ProducerIDBlock, error) {
	r := kmsg.NewPtrAllocateProducerIDsRequest()
	r.BrokerID, r.BrokerEpoch = broker, epoch
	resp, _, err := s.runBrokerCommand(ctx, r)
	if err != nil {
		return metadata.ProducerIDBlock{}, err
	}
	block := resp.(*kmsg.AllocateProducerIDsResponse)
	if block.ErrorCode != 0 {
		return metadata.ProducerIDBlock{}, protocol.ErrorCode(block.ErrorCode)
	}
	if block.ProducerIDStart < 0 || block.ProducerIDLen <= 0 {
		return metadata.ProducerIDBlock{}, errBadResponse
	}
	return metadata.ProducerIDBlock{First: block.ProducerIDStart, Count: block.ProducerIDLen}, nil
}

// featureErrorPrefix is the prefix of a controller's message for a rejected update. It is stripped here because our request
// handler adds it again.
const featureErrorPrefix = "The update failed for all features since the following feature had an error: "

// UpdateFeatures implements metadata.Store.
func (s *Store) UpdateFeatures(ctx context.Context, updates []metadata.FeatureUpdate, validateOnly bool) ([]metadata.FeatureResult, error) {
	r := kmsg.NewPtrUpdateFeaturesRequest()
	r.Version, r.TimeoutMillis, r.ValidateOnly = 1, commandTimeoutMs(ctx), validateOnly // version 2 has no per-feature results
	for _, u := range updates {
		update := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
		update.Feature, update.MaxVersionLevel, update.UpgradeType = u.Name, u.Level, int8(u.Upgrade)
		r.FeatureUpdates = append(r.FeatureUpdates, update)
	}
	resp, _, err := s.runCommand(ctx, r)
	if err != nil {
		return nil, err
	}
	updated := resp.(*kmsg.UpdateFeaturesResponse)
	whole := errorOf(updated.ErrorCode, updated.ErrorMessage)
	if rejected := (*protocol.Error)(nil); errors.As(whole, &rejected) {
		whole = &protocol.Error{Code: rejected.Code, Message: strings.TrimPrefix(rejected.Message, featureErrorPrefix)}
	}
	errs := map[string]error{}
	for _, f := range updated.Results {
		errs[f.Feature] = errorOf(f.ErrorCode, f.ErrorMessage)
	}
	results := make([]metadata.FeatureResult, len(updates))
	for i, u := range updates {
		err, found := errs[u.Name]
		if !found || err == nil {
			err = whole
		}
		results[i] = metadata.FeatureResult{Name: u.Name, Err: err}
	}
	return results, nil
}

// describeTimeout limits the duration of a DescribeQuorum request.
const describeTimeout = 5 * time.Second

// Quorum implements metadata.QuorumStore.
func (s *Store) Quorum() metadata.Quorum {
	resp, err := s.describeQuorum()
	if err != nil {
		return s.LocalQuorum()
	}
	p := &resp.Topics[0].Partitions[0]
	q := metadata.Quorum{LeaderID: p.LeaderID, LeaderEpoch: p.LeaderEpoch, HighWatermark: p.HighWatermark}
	replica := func(r *kmsg.DescribeQuorumResponseTopicPartitionReplicaState) metadata.QuorumReplica {
		return metadata.QuorumReplica{NodeID: r.ReplicaID, DirectoryID: r.ReplicaDirectoryID, LogEndOffset: r.LogEndOffset,
			LastFetch: r.LastFetchTimestamp, LastCaughtUp: r.LastCaughtUpTimestamp}
	}
	for i := range p.CurrentVoters {
		q.Voters = append(q.Voters, replica(&p.CurrentVoters[i]))
	}
	for i := range p.Observers {
		q.Observers = append(q.Observers, replica(&p.Observers[i]))
	}
	return q
}

func (s *Store) describeQuorum() (*kmsg.DescribeQuorumResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), describeTimeout)
	defer cancel()
	ctx, stop := s.quorum.contextWhileActive(ctx)
	defer stop()
	ctx, done, err := s.acquireSlot(ctx, readers)
	if err != nil {
		return nil, err
	}
	defer done()
	r := kmsg.NewPtrDescribeQuorumRequest()
	r.Version = r.MaxVersion()
	r.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	resp, _, err := s.quorum.askController(ctx, r)
	if err != nil {
		return nil, err
	}
	q := resp.(*kmsg.DescribeQuorumResponse)
	switch {
	case q.ErrorCode != 0:
		return nil, protocol.ErrorCode(q.ErrorCode)
	case len(q.Topics) != 1 || len(q.Topics[0].Partitions) != 1:
		return nil, errBadResponse
	case q.Topics[0].Partitions[0].ErrorCode != 0:
		return nil, protocol.ErrorCode(q.Topics[0].Partitions[0].ErrorCode)
	}
	return q, nil
}

// LocalQuorum implements metadata.QuorumStore. This broker is not a voter, so it lists itself as an observer.
func (s *Store) LocalQuorum() metadata.Quorum {
	id, epoch := s.quorum.leader()
	if !s.quorum.isActive() {
		id = -1
	}
	applied := s.applied.Load()
	q := metadata.Quorum{LeaderID: id, LeaderEpoch: epoch, HighWatermark: applied + 1,
		Observers: []metadata.QuorumReplica{{NodeID: s.opts.NodeID, DirectoryID: s.opts.DirectoryID, LogEndOffset: applied + 1, LastFetch: -1, LastCaughtUp: -1}}}
	if voters := s.voters.Load(); voters != nil {
		for id := range *voters {
			q.Voters = append(q.Voters, metadata.QuorumReplica{NodeID: id, LogEndOffset: -1, LastFetch: -1, LastCaughtUp: -1})
		}
		slices.SortFunc(q.Voters, func(a, b metadata.QuorumReplica) int { return int(a.NodeID) - int(b.NodeID) })
	}
	return q
}

// ControllerAddresses implements metadata.QuorumStore.
func (s *Store) ControllerAddresses() map[int32]string {
	addresses := map[int32]string{}
	if voters := s.voters.Load(); voters != nil {
		for id, address := range *voters {
			addresses[id] = address
		}
		return addresses
	}
	resp, err := s.describeQuorum()
	if err != nil {
		return addresses
	}
	for _, n := range resp.Nodes {
		for _, l := range n.Listeners {
			if l.Name == s.opts.Listener {
				addresses[n.NodeID] = net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port)))
			}
		}
	}
	return addresses
}

// RemoveVoter implements metadata.QuorumStore. Unlike raftstore, Apache Kafka's controllers remove a voter even if it is
// still running.
func (s *Store) RemoveVoter(ctx context.Context, node int32, directory protocol.UUID) error {
	r := kmsg.NewPtrRemoveRaftVoterRequest()
	r.ClusterID, r.VoterID, r.VoterDirectoryID = kmsg.StringPtr(s.Image().ClusterID()), node, directory
	resp, _, err := s.runCommand(ctx, r)
	if err != nil {
		return fmt.Errorf("remove controller %d: %w", node, err)
	}
	removed := resp.(*kmsg.RemoveRaftVoterResponse)
	return errorOf(removed.ErrorCode, removed.ErrorMessage)
}

// UnregisterController removes the registration of a controller that will not come back.
func (s *Store) UnregisterController(ctx context.Context, id int32) error {
	r := kmsg.NewPtrUnregisterControllerRequest()
	r.ControllerID = id
	resp, _, err := s.runCommand(ctx, r)
	if err != nil {
		return err
	}
	removed := resp.(*kmsg.UnregisterControllerResponse)
	return errorOf(removed.ErrorCode, removed.ErrorMessage)
}

// ReadLeaderEpochs implements metadata.LeaderEpochReader, as far as the protocol allows: a controller that has lost its quorum still
// responds until it resigns.
func (s *Store) ReadLeaderEpochs(ctx context.Context, partitions []metadata.Leadership) ([]int32, error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	return s.Image().LeaderEpochs(partitions), nil
}
