package admin

import (
	"context"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The topics of the coordinators are created when they are first needed. In a new cluster this may be before all brokers
// have joined, and the topic would keep too few replicas forever. So, as in Apache Kafka (KIP-115), such a topic is created
// only when there are enough brokers. A cluster that will remain smaller does not wait, nor does a container, whose topics
// grow later; see initialReplicationFactor.

// internalTopicCreations serializes the creation of internal topics.
type internalTopicCreations struct {
	mu      sync.Mutex
	failing map[string]*request.RetryLog // rate-limits the warnings for each topic, because clients retry often
	later   map[string]bool              // topics for which a createWhenEnoughBrokers goroutine is waiting
}

// replicationFactorSetting returns the name of the setting for the replication factor of an internal topic, and its value. For
// other topics the name is empty, and the controller's default applies.
func replicationFactorSetting(c *config.Broker, topic string) (key string, factor int16) {
	switch topic {
	case metadata.OffsetsTopic:
		return "offsets.topic.replication.factor", c.Group.OffsetsTopicReplicationFactor
	case metadata.TransactionStateTopic:
		return "transaction.state.log.replication.factor", c.Transaction.StateLogReplicationFactor
	case metadata.ShareStateTopic:
		return "share.coordinator.state.topic.replication.factor", c.ShareState.ReplicationFactor
	case metadata.SchemasTopic:
		if len(c.HTTPListeners) > 0 {
			return "offsets.topic.replication.factor", c.Group.OffsetsTopicReplicationFactor
		}
	}
	return "", -1
}

// GrowingTopic is an internal topic that gets more replicas as brokers arrive.
type GrowingTopic struct {
	Name     string
	Replicas int
	MinISR   int // its own min.insync.replicas once it has all replicas; 0 if it has none
}

// FullGrown returns what a topic has once it has all replicas. Replicas is -1 unless it is an internal topic.
func FullGrown(c *config.Config, topic string) GrowingTopic {
	b := c.Broker()
	_, factor := replicationFactorSetting(b, topic)
	t := GrowingTopic{Name: topic, Replicas: int(factor)}
	switch topic {
	case metadata.TransactionStateTopic:
		t.MinISR = min(int(b.Transaction.StateLogMinISR), t.Replicas)
	case metadata.ShareStateTopic:
		t.MinISR = min(int(b.ShareState.MinISR), t.Replicas)
	}
	return t
}

// GrowingTopics returns the internal topics for which [config.Config.GrowsWithBrokers] is true. They may not exist.
func GrowingTopics(c *config.Config) (topics []GrowingTopic) {
	for _, name := range []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic, metadata.SchemasTopic} {
		if key, _ := replicationFactorSetting(c.Broker(), name); key != "" && c.GrowsWithBrokers(key) {
			topics = append(topics, FullGrown(c, name))
		}
	}
	return topics
}

// ChosenReplicationFactor returns the replication factor that a broker's configuration chooses for a topic, or 0.
func ChosenReplicationFactor(c *config.Config, topic string) int {
	switch key, factor := replicationFactorSetting(c.Broker(), topic); {
	case key == "":
		return int(c.ReplicaDefaults().Factor)
	case c.IsChosen(key):
		return int(factor)
	}
	return 0
}

// withGrowth lets an internal topic get its other replicas later, if this broker has expected to stay alone. Other brokers may
// only be late. The topics of a container grow anyway.
func (h *Handlers) withGrowth(t metadata.NewTopic) metadata.NewTopic {
	c := h.Config()
	if key, wanted := replicationFactorSetting(c.Broker(), t.Name); key != "" && !c.IsChosen(key) && !c.GrowsWithBrokers(key) {
		t.GrowsTo = wanted
	}
	return t
}

// initialReplicationFactor returns how many replicas a topic gets if it is created on demand now, or -1 for the controller's default.
func (h *Handlers) initialReplicationFactor(topic string) int16 {
	c := h.Config()
	key, wanted := replicationFactorSetting(c.Broker(), topic)
	switch {
	case key == "":
		return wanted
	case h.expectsSingleBroker(key):
		return 1
	case c.GrowsWithBrokers(key):
		brokers := max(1, h.eligibleBrokerCount(h.Image()))
		return int16(min(int(wanted), brokers))
	}
	return wanted
}

// expectsSingleBroker reports whether this broker is expected to remain the only one, so that an internal topic should be created
// with one replica instead of waiting for more brokers. key names the setting for the topic's replication factor. A
// standalone node always stays alone, because other nodes cannot join it. A node with a controller listener could be joined
// by others. It is assumed to stay alone only if the metadata has no other node and the operator has not set key explicitly.
func (h *Handlers) expectsSingleBroker(key string) bool {
	if !h.opts.Clustered {
		return true
	}
	store, ok := h.Metadata.(metadata.QuorumStore)
	if !ok || h.Config().IsSet(key) || len(h.Image().Brokers()) > 1 {
		return false
	}
	q := store.LocalQuorum()
	return len(q.Observers) == 0 && len(q.Voters) == 1 && q.Voters[0].NodeID == h.NodeID
}

// EnsureTopic creates an internal topic if it does not exist, and waits until its coordinator serves it. If it fails, it
// logs the reason, at most every ten seconds.
func (h *Handlers) EnsureTopic(ctx context.Context, name string) error {
	if h.Image().Topic(name) != nil {
		return nil
	}
	h.creations.mu.Lock()
	defer h.creations.mu.Unlock()
	image := h.Image()
	if image.Topic(name) != nil {
		return nil
	}
	key, wanted := replicationFactorSetting(h.Config().Broker(), name)
	lowered := h.initialReplicationFactor(name) < wanted
	code := protocol.ErrInvalidReplicationFactor
	if lowered || h.eligibleBrokerCount(image) >= int(wanted) {
		failed, _ := h.createOnDemand(ctx, h.autoCreation(name))
		code = metadataCodeOf(failed[name])
	}
	if code != protocol.None {
		if h.creations.failing == nil {
			h.creations.failing, h.creations.later = map[string]*request.RetryLog{}, map[string]bool{}
		}
		if h.creations.failing[name] == nil {
			h.creations.failing[name] = &request.RetryLog{}
		}
		if h.creations.failing[name].IsDue() {
			logger := h.Logger
			if drained := image.DrainedBrokers(); code == protocol.ErrInvalidReplicationFactor && len(drained) > 0 {
				logger = logger.With("drained", drained, "toUseDrained", metadata.UndrainCommand)
			}
			if code == protocol.ErrInvalidReplicationFactor && key != "" {
				logger.Warn("an internal topic cannot be created until more brokers are available; clients that need it get COORDINATOR_NOT_AVAILABLE",
					"topic", name, "brokers", h.eligibleBrokerCount(image), key, wanted)
			} else {
				logger.Warn("cannot create an internal topic", "topic", name, "err", code)
			}
		}
		if key != "" {
			if h.eligibleBrokerCount(image) < int(wanted) && !h.creations.later[name] {
				h.creations.later[name] = true
				h.wg.Go(func() { h.createWhenEnoughBrokers(name, int(wanted)) })
			}
			return protocol.ErrCoordinatorNotAvailable
		}
		return code
	}
	// The entry does not come first, because this may be the topic that stores it.
	h.Audit.RecordDone(audit.OwnChange{API: "CreateTopics", Changes: []audit.Change{{Resource: "Topic:" + name, What: "create on demand"}}})
	if lowered && h.Config().IsChosen(key) {
		h.Logger.Info("an internal topic has only as many replicas as there are brokers. After adding brokers, add replicas with barnabas cluster reassign",
			"topic", name, key, wanted)
	}
	// The partitions are empty, so the coordinator loads them at once. It is better to wait for that than to send an error:
	// clients of OffsetFetch v0 do not know how to retry.
	return h.opts.WaitLoaded(ctx, name)
}

// eligibleBrokerCount returns how many brokers can get replicas of a new topic. On ZooKeeper a stopped broker is not registered, and
// counts only in a closed cluster.
func (h *Handlers) eligibleBrokerCount(image *metadata.Image) int {
	drained, count := image.DrainedBrokers(), 0
	for _, b := range image.Brokers() {
		if !slices.Contains(drained, b.ID) && !image.IsCordoned(b) {
			count++
		}
	}
	if _, onZooKeeper := h.servingStore().(metadata.ZooKeeperStore); !onZooKeeper || image.Feature(metadata.LevelFeature) == 0 {
		return count
	}
	for _, id := range image.UnregisteredBrokers() {
		if !slices.Contains(drained, id) {
			count++
		}
	}
	return count
}

// createWhenEnoughBrokers waits until there are enough brokers, and then creates an internal topic that a client has asked for.
func (h *Handlers) createWhenEnoughBrokers(name string, brokers int) {
	enough := make(chan struct{}, 1)
	look := func(_ *metadata.Delta, image *metadata.Image) {
		if h.eligibleBrokerCount(image) >= brokers {
			select {
			case enough <- struct{}{}:
			default:
			}
		}
	}
	cancel := h.Metadata.Subscribe(look)
	select {
	case <-enough:
	case <-h.Ctx.Done():
	}
	cancel()
	if h.Ctx.Err() != nil {
		return
	}
	h.creations.mu.Lock()
	h.creations.later[name] = false
	h.creations.mu.Unlock()
	_ = h.EnsureTopic(h.Ctx, name) // the next request that needs the topic tries again
}
