package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// The clocks of two nodes may differ by up to mostSkew before that is logged. They are compared every clockInterval.
	mostSkew      = 30 * time.Second
	clockInterval = time.Minute
)

// checkMetadataImage finds the incidents that the metadata shows. It does not scan a healthy image twice.
func (w *Watch) checkMetadataImage(now time.Time) []incident.Incident {
	image := w.Store.Image()
	if w.healthyImage.Load() == image {
		return nil
	}
	found := slices.Concat(findMetadataProblems(image, w.lastStarts(), now), findTopicsWithoutKey(image), w.findUnderMinISR(image),
		w.findFewReplicas(image))
	if len(found) == 0 {
		w.healthyImage.Store(image)
	}
	return found
}

// logControllerMove logs once that another node has become the controller. That is an event, and no incident.
func (w *Watch) logControllerMove() {
	id := w.Store.Image().ControllerID()
	if id < 0 || id == w.controller {
		return
	}
	if w.controller >= 0 {
		//nolint:sloglint // A sentence, like the incidents around it.
		w.Logger.Info(fmt.Sprintf("The controller has moved from node %d to node %d, because node %d was stopped or did not respond in time",
			w.controller, id, w.controller),
			"do", "nothing, unless it moves often; `barnabas cluster status` shows all nodes")
	}
	w.controller = id
}

const behindAdvice = "check that all brokers run and that their disks have room; `barnabas topic describe --under-replicated` lists the partitions"

// missingReplicas counts the partitions with a replica on a broker that is down. It divides them as the incidents about
// partitions do, so that a reader finds the same figures in both.
type missingReplicas struct {
	leaderless, moving, behind int
	widest                     int // the highest replication factor
}

func (m missingReplicas) with(p *metadata.Partition) missingReplicas {
	switch {
	case p.Leader == metadata.NoLeader:
		m.leaderless++
	case p.IsReassigning():
		m.moving++
	default:
		m.behind++
	}
	m.widest = max(m.widest, len(p.Replicas)-len(p.Removing))
	return m
}

func (m missingReplicas) String() string {
	var parts []string
	if m.behind > 0 {
		parts = append(parts, incident.Count(m.behind, "partition is", "partitions are")+" under-replicated")
	}
	if m.leaderless > 0 {
		parts = append(parts, incident.Count(m.leaderless, "partition is", "partitions are")+" offline")
	}
	if m.moving > 0 {
		parts = append(parts, incident.Count(m.moving, "reassignment involves", "reassignments involve")+" it")
	}
	return strings.Join(parts, ", ")
}

// findMetadataProblems finds brokers that host replicas but are down, and partitions that lack a leader or an in-sync replica.
func findMetadataProblems(image *metadata.Image, starts brokerStarts, now time.Time) (found []incident.Incident) {
	missing := map[int32]missingReplicas{} // of each broker that is down
	leaderless := 0
	var topic string // these three variables describe the first partition without a leader
	var partition int
	var waiting *metadata.Partition
	behind := 0
	var firstBehind protocol.TopicPartition
	for t := range image.Topics() {
		for i, p := range t.Partitions {
			for _, id := range p.Replicas {
				if !image.IsAlive(id) {
					missing[id] = missing[id].with(p)
				}
			}
			if p.Leader == metadata.NoLeader {
				leaderless++
				if leaderless == 1 || t.Name < topic {
					topic, partition, waiting = t.Name, i, p
				}
			} else if len(p.ISR) < len(p.Replicas) && !p.IsReassigning() {
				behind++
				if behind == 1 || t.Name < firstBehind.Topic {
					firstBehind = protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}
				}
			}
		}
	}
	live := 0
	for _, b := range image.Brokers() {
		if image.IsAlive(b.ID) {
			live++
		}
	}
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		if b := image.Broker(id); b != nil && b.Demotion != nil && !b.InControlledShutdown {
			continue // it runs; see checkDemotions
		}
		effect, first := missing[id].String(), ""
		if widest := missing[id].widest; widest > live {
			first = fmt.Sprintf("first add a broker, because some partitions have %d replicas; then ", widest)
		}
		f := incident.Incident{Kind: incident.KindBroker, Key: fmt.Sprint(id),
			Headline: fmt.Sprintf("Broker %d is down. %s", id, effect),
			Advice: fmt.Sprintf("start it, or read its log if it runs; if it is lost for good, see 'Replace a broker' in "+
				"docs/guides/cluster.md; to do without it, %s`barnabas cluster drain %d --execute` copies its partitions to the others", first, id)}
		if b := image.Broker(id); b != nil && b.InControlledShutdown {
			f.Kind, f.Headline = incident.KindStopped, fmt.Sprintf("Broker %d was shut down and is not back. %s", id, effect)
		} else if starts.isStarting(id, now) {
			f.Kind, f.Headline = incident.KindStopped, fmt.Sprintf("Broker %d is starting. %s", id, effect)
			f.Advice = "wait; its log shows how far it is"
		}
		found = append(found, f)
	}
	if behind > 0 {
		found = append(found, incident.Incident{Kind: incident.KindBehind,
			Names: []acl.Resource{acl.Topic(firstBehind.Topic)},
			Headline: fmt.Sprintf("%s a replica that is not in sync",
				incident.Count(behind, "partition has", "partitions have")),
			Detail: fmt.Sprintf("the first is %s-%d", firstBehind.Topic, firstBehind.Partition),
			Advice: behindAdvice})
	}
	if leaderless > 0 {
		waitsFor := fmt.Sprintf("its in-sync replicas, on brokers %v", waiting.ISR)
		if waiting.AwaitsReports() {
			waitsFor = fmt.Sprintf("all its replicas, on brokers %v, because the last one in sync may have lost records", waiting.Replicas)
		}
		found = append(found, incident.Incident{Kind: incident.KindLeaderless,
			Names: []acl.Resource{acl.Topic(topic)},
			Headline: fmt.Sprintf("%s no leader, and cannot be read or written",
				incident.Count(leaderless, "partition has", "partitions have")),
			Detail: fmt.Sprintf("%s-%d waits for %s", topic, partition, waitsFor),
			Advice: fmt.Sprintf("start one of these brokers, or repair its disk; `barnabas topic describe --unavailable` lists all such partitions. "+
				"Only if these replicas are lost for good: %s", suggest.Command("barnabas cluster elect %s --unclean", topic))})
	}
	return found
}

// findUnderMinISR finds the partitions that have a leader, but reject writes with acks=all.
func (w *Watch) findUnderMinISR(image *metadata.Image) []incident.Incident {
	if w.MinISR == nil {
		return nil
	}
	count := 0
	var first protocol.TopicPartition
	for t := range image.Topics() {
		for i, p := range t.Partitions {
			lacksReplica := p.Leader != metadata.NoLeader && len(p.ISR) < len(p.Replicas)
			if !lacksReplica || len(p.ISR) >= metadata.RequiredInSync(w.MinISR(t.Name), p.Replicas, p.Adding, p.ISR) {
				continue
			}
			count++
			if count == 1 || t.Name < first.Topic {
				first = protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}
			}
		}
	}
	if count == 0 {
		return nil
	}
	return []incident.Incident{{Kind: incident.KindUnderMinISR, Names: []acl.Resource{acl.Topic(first.Topic)},
		Headline: incident.Count(count, "partition has", "partitions have") + " fewer replicas in sync than min.insync.replicas",
		Detail:   fmt.Sprintf("the first is %s-%d", first.Topic, first.Partition),
		Advice: behindAdvice + "; to accept writes to one copy meanwhile, run `barnabas config set cluster min.insync.replicas=1`, " +
			"and delete that setting afterwards"}}
}

// checkInternalTopics finds the internal topics that were created before enough brokers had joined.
func (w *Watch) checkInternalTopics() (found []incident.Incident) {
	if w.InternalFactors == nil {
		return nil
	}
	image := w.Store.Image()
	drained, brokers := image.DrainedBrokers(), 0
	for _, b := range image.Brokers() {
		if !slices.Contains(drained, b.ID) {
			brokers++
		}
	}
	for name, factor := range w.InternalFactors() {
		t := image.Topic(name)
		if t == nil {
			continue
		}
		wanted := min(int(factor), brokers)
		fewest := wanted
		for _, p := range t.Partitions {
			fewest = min(fewest, len(p.Replicas))
		}
		if fewest >= wanted {
			continue
		}
		advice := suggest.Command("barnabas cluster reassign %s --replicas %d --execute", name, wanted).String() + " adds replicas"
		// A reassignment ends the growth of a topic. If the third broker is late, that command would leave two replicas for good.
		if fewest < image.Marks(t.ID).Replicas {
			advice = growthAdvice
		}
		found = append(found, incident.Incident{Kind: incident.KindReplicas, Key: name, Subject: incident.Subject{Topic: name}, Advice: advice,
			Headline: fmt.Sprintf("%s has %s, and its replication factor is set to %d", name, incident.Count(fewest, "replica", "replicas"), factor)})
	}
	return found
}

// findTopicsWithoutKey finds the topics that take no records because their settings ask for encryption in a cluster without a key.
func findTopicsWithoutKey(image *metadata.Image) []incident.Incident {
	count := 0
	for t := range image.Topics() {
		if image.LacksKey(t) {
			count++
		}
	}
	if count == 0 {
		return nil
	}
	return []incident.Incident{{Kind: incident.KindKeyless,
		Headline: "The cluster has no key, so " + incident.Count(count, "topic that must be encrypted takes", "topics that must be encrypted take") + " no records",
		Advice: "start all nodes with barnabas.encryption.key.file; " +
			"or accept records in clear with barnabas.encryption=false, for the cluster and for each topic that sets it"}}
}

// checkQuorum finds that the node is cut off from the metadata. All stores have the same kind of incident for that.
func (w *Watch) checkQuorum() []incident.Incident {
	if !metadata.IsCutOff(w.Store) {
		return nil
	}
	store, isOnZooKeeper := metadata.Serving(w.Store).(metadata.ZooKeeperStore)
	if isOnZooKeeper && metadata.IsStale(w.Store) {
		return w.markAsThisBroker([]incident.Incident{{Kind: incident.KindQuorum,
			Headline: fmt.Sprintf("Another process has registered as broker %d, so this one serves no records", w.NodeID),
			Advice:   "stop the process that is the copy; the log of this broker has the other's address"}})
	}
	if metadata.IsStale(w.Store) {
		return w.markAsThisBroker([]incident.Incident{{Kind: incident.KindQuorum,
			Headline: fmt.Sprintf("The metadata of broker %d stays behind, so it is fenced, serves no records, and its permissions are stale", w.NodeID),
			Advice:   "run `barnabas cluster status` at another broker, which names the cause; this broker returns by itself"}})
	}
	if isOnZooKeeper && !store.ZooKeeperStatus().HasMoved {
		z, detail := w.zooKeeper(), "a permission that was revoked still holds there"
		if z.ConnectError != nil {
			detail += ". The last connection has failed: " + incident.Reason(z.ConnectError)
		}
		return w.markAsThisBroker([]incident.Incident{{Kind: incident.KindQuorum,
			Headline: fmt.Sprintf("ZooKeeper is not reached, so the ACLs, users and partitions that broker %d knows may be old", w.NodeID),
			Detail:   detail,
			Advice:   cmp.Or(z.ConnectAdvice, "start ZooKeeper, or repair the network to it") + "; to enforce a revocation at once, stop this broker"}})
	}
	return []incident.Incident{{Kind: incident.KindQuorum,
		Headline: fmt.Sprintf("The metadata quorum is lost, so what node %d says of brokers, partitions, ACLs and users may be old", w.NodeID),
		Detail: "it reaches too few controllers. " +
			"A permission that was revoked may still hold there. " +
			"While the metadata quorum has no leader, partition leaders cannot be elected and topics cannot be changed",
		Advice: "start the other controllers; the node's log and `barnabas doctor server.properties` say why they are not reached. " +
			"If most are lost for good: `barnabas cluster recover DIR`"}}
}

// checkZnodes finds znodes with permissions that cannot be used. Their paths have names that clients chose, so only the store's own
// log lines give them.
func (w *Watch) checkZnodes() []incident.Incident {
	store, ok := metadata.Serving(w.Store).(metadata.ZooKeeperStore)
	if !ok {
		return nil
	}
	count := len(store.ZooKeeperStatus().Unreadable)
	if count == 0 {
		return nil
	}
	return []incident.Incident{{Kind: incident.KindUnreadable,
		Headline: incident.Count(count, "znode", "znodes") + " with ACLs, users or quotas cannot be read, and grant no permissions",
		Advice:   `repair or delete them in ZooKeeper; the broker's log names each in a line with "grants no permissions"`}}
}

// clockState holds the result of the last comparison with the controller's clock.
type clockState struct {
	compared time.Time
	found    []incident.Incident
}

// controllerTime returns the controller's clock, or false if the controller did not respond. Its LastCaughtUp timestamp is its current
// time, because the leader is always caught up with the metadata log.
func controllerTime(q metadata.Quorum) (time.Time, bool) {
	i := slices.IndexFunc(q.Voters, func(v metadata.QuorumReplica) bool { return v.NodeID == q.LeaderID })
	if i < 0 || q.Voters[i].LastCaughtUp < 0 {
		return time.Time{}, false
	}
	return time.UnixMilli(q.Voters[i].LastCaughtUp), true
}

// checkClockSkew compares this machine's clock with the controller's.
func (w *Watch) checkClockSkew(now func() time.Time) []incident.Incident {
	store, ok := metadata.Serving(w.Store).(metadata.QuorumStore)
	before := now()
	if !ok || before.Sub(w.clock.compared) < clockInterval {
		return w.clock.found
	}
	q := store.Quorum()
	after := now()
	w.clock.compared = after
	theirs, ok := controllerTime(q)
	if !ok {
		return w.clock.found
	}
	// The controller read its clock at some time in the interval [before, after].
	skew, direction := before.Sub(theirs), "ahead of"
	if skew < 0 {
		skew, direction = theirs.Sub(after), "behind"
	}
	w.clock.found = nil
	if skew > mostSkew && q.LeaderID != w.NodeID {
		w.clock.found = []incident.Incident{{Kind: incident.KindClock,
			Headline: fmt.Sprintf("The clock of this machine is %v %s that of the controller, node %d",
				skew.Round(time.Second), direction, q.LeaderID),
			Detail: "records, certificates and tokens expire at wrong times",
			Advice: "synchronize the clocks of both machines with NTP"}}
	}
	return w.clock.found
}
