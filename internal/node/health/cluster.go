package health

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// restartGracePeriod is how long a broker that was shut down may be absent before that is logged. A restart takes less.
	restartGracePeriod = 5 * time.Minute
	// electionGracePeriod is how long there may be no controller before that is logged. An election takes less.
	electionGracePeriod = 5 * time.Second
	// The clocks of two nodes may differ by up to mostSkew before that is logged. They are compared every clockInterval.
	mostSkew      = 30 * time.Second
	clockInterval = time.Minute
)

// imageFindings caches the problems found in a metadata image, so that it is not scanned again until the metadata changes.
type imageFindings struct {
	image *metadata.Image
	found []finding
}

func (w *Watch) checkMetadataImage() []finding {
	image := w.Store.Image()
	last := w.lastImage.Load()
	if last == nil || last.image != image {
		last = &imageFindings{image, slices.Concat(findMetadataProblems(image), findTopicsWithoutKey(image))}
		w.lastImage.Store(last)
	}
	return last.found
}

// logControllerMove logs once that another node has become the controller. That is an event, and no incident.
func (w *Watch) logControllerMove() {
	id := w.Store.Image().ControllerID()
	if id < 0 || id == w.controller {
		return
	}
	if w.controller >= 0 {
		w.log(slog.LevelInfo, fmt.Sprintf("The controller has moved from node %d to node %d, because node %d was stopped or did not respond in time",
			w.controller, id, w.controller),
			"do", "nothing, unless it moves often; `barnabas cluster status` shows all nodes")
	}
	w.controller = id
}

// findMetadataProblems finds brokers that host replicas but are down, and partitions that lack a leader or an in-sync replica.
func findMetadataProblems(image *metadata.Image) (found []finding) {
	missing := map[int32]int{} // the number of replicas on each broker that is down
	leaderless := 0
	var topic string // these three variables describe the first partition without a leader
	var partition int
	var waitsFor []int32
	behind := 0
	var firstBehind protocol.TopicPartition
	for t := range image.Topics() {
		for i, p := range t.Partitions {
			for _, id := range p.Replicas {
				if !image.IsAlive(id) {
					missing[id]++
				}
			}
			if p.Leader == metadata.NoLeader {
				leaderless++
				if leaderless == 1 || t.Name < topic {
					topic, partition, waitsFor = t.Name, i, p.ISR
				}
			} else if len(p.ISR) < len(p.Replicas) && !p.IsReassigning() {
				behind++
				if behind == 1 || t.Name < firstBehind.Topic {
					firstBehind = protocol.TopicPartition{Topic: t.Name, Partition: int32(i)}
				}
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		if b := image.Broker(id); b != nil && b.Demotion != nil && !b.InControlledShutdown {
			continue // it runs; see checkDemotions
		}
		effect := incident.Count(missing[id], "partition is", "partitions are") + " under-replicated"
		f := finding{key: fmt.Sprint(incident.KindBroker, " ", id), over: fmt.Sprintf("Broker %d is back, or has no replicas any more", id),
			cause: fmt.Sprintf("Broker %d is down. %s", id, effect),
			do:    fmt.Sprintf("start it; if it is lost for good, `barnabas cluster drain %d --execute` copies its partitions to the others", id)}
		if b := image.Broker(id); b != nil && b.InControlledShutdown {
			f.cause, f.gracePeriod = fmt.Sprintf("Broker %d was shut down and is not back. %s", id, effect), restartGracePeriod
		}
		found = append(found, f)
	}
	if behind > 0 {
		found = append(found, finding{key: incident.KindBehind, names: []acl.Resource{acl.Topic(firstBehind.Topic)}, gracePeriod: restartGracePeriod,
			over: "All replicas are in sync again",
			cause: fmt.Sprintf("%s a replica that is not in sync: the first is %s-%d",
				incident.Count(behind, "partition has", "partitions have"), firstBehind.Topic, firstBehind.Partition),
			do: "check that all brokers run and that their disks have room; `barnabas topic describe --under-replicated` lists the partitions"})
	}
	if leaderless > 0 {
		found = append(found, finding{key: incident.KindLeaderless, names: []acl.Resource{acl.Topic(topic)}, over: "All partitions have a leader again",
			cause: fmt.Sprintf("%s no leader, and cannot be read or written: %s-%d waits for its in-sync replicas, on brokers %v",
				incident.Count(leaderless, "partition has", "partitions have"), topic, partition, waitsFor),
			do: fmt.Sprintf("start one of these brokers, or repair its disk; `barnabas topic describe --unavailable` lists all such partitions. "+
				"Only if these replicas are lost for good: `%s`", commandLineForTopic("cluster elect --unclean", topic))})
	}
	return found
}

// findTopicsWithoutKey finds the topics that take no records because their settings ask for encryption in a cluster without a key.
func findTopicsWithoutKey(image *metadata.Image) []finding {
	count := 0
	for t := range image.Topics() {
		if image.LacksKey(t) {
			count++
		}
	}
	if count == 0 {
		return nil
	}
	return []finding{{key: "keyless", over: "No topic waits for a key any more",
		cause: "The cluster has no key, so " + incident.Count(count, "topic that must be encrypted takes", "topics that must be encrypted take") + " no records",
		do: "start all nodes with barnabas.encryption.key.file; " +
			"or accept records in clear with barnabas.encryption=false, for the cluster and for each topic that sets it"}}
}

// checkQuorum finds that the node is cut off from the metadata. All stores have the same kind of incident for that.
func (w *Watch) checkQuorum() []finding {
	if !metadata.IsCutOff(w.Store) {
		return nil
	}
	if metadata.IsStale(w.Store) {
		return w.markAsThisBroker([]finding{{key: incident.KindQuorum, over: "This broker has the newest metadata again",
			cause: fmt.Sprintf("The metadata of broker %d stays behind, so it is fenced, serves no records, and its permissions are stale", w.NodeID),
			do:    "run `barnabas cluster status` at another broker, which names the cause; this broker returns by itself"}})
	}
	if store, ok := metadata.Serving(w.Store).(metadata.ZooKeeperStore); ok && !store.ZooKeeperStatus().HasMoved {
		return w.markAsThisBroker([]finding{{key: incident.KindQuorum, gracePeriod: electionGracePeriod, over: "ZooKeeper is reached again",
			cause: fmt.Sprintf("ZooKeeper is not reached, so the ACLs, users and partitions that broker %d knows may be old: "+
				"a permission that was revoked still holds there", w.NodeID),
			do: cmp.Or(w.zooKeeper().ConnectAdvice, "start ZooKeeper, or repair the network to it") + "; to enforce a revocation at once, stop this broker"}})
	}
	return []finding{{key: incident.KindQuorum, gracePeriod: electionGracePeriod, over: "The metadata quorum has a leader again",
		cause: fmt.Sprintf("The metadata quorum is lost, so what node %d says of brokers, partitions, ACLs and users may be old: it reaches too few controllers. "+
			"A permission that was revoked may still hold there. "+
			"While the metadata quorum has no leader, partition leaders cannot be elected and topics cannot be changed", w.NodeID),
		do: "start the other controllers; the node's log and `barnabas doctor server.properties` say why they are not reached. " +
			"If most are lost for good: `barnabas cluster recover DIR`"}}
}

// checkZnodes finds znodes with permissions that cannot be used. Their paths have names that clients chose, so only the store's own
// log lines give them.
func (w *Watch) checkZnodes() []finding {
	store, ok := metadata.Serving(w.Store).(metadata.ZooKeeperStore)
	if !ok {
		return nil
	}
	count := len(store.ZooKeeperStatus().Unreadable)
	if count == 0 {
		return nil
	}
	return []finding{{key: incident.KindUnreadable, over: "All znodes with ACLs, users and quotas can be read again",
		cause: incident.Count(count, "znode", "znodes") + " with ACLs, users or quotas cannot be read, and grant no permissions",
		do:    `repair or delete them in ZooKeeper; the broker's log names each in a line with "grants no permissions"`}}
}

// clockState holds the result of the last comparison with the controller's clock.
type clockState struct {
	compared time.Time
	found    []finding
}

// checkClockSkew compares this machine's clock with the controller's. The controller's LastCaughtUp timestamp is its current
// time, because the leader is always caught up with the metadata log.
func (w *Watch) checkClockSkew(now func() time.Time) []finding {
	store, ok := metadata.Serving(w.Store).(metadata.QuorumStore)
	before := now()
	if !ok || before.Sub(w.clock.compared) < clockInterval {
		return w.clock.found
	}
	q := store.Quorum()
	after := now()
	w.clock.compared = after
	i := slices.IndexFunc(q.Voters, func(v metadata.QuorumReplica) bool { return v.NodeID == q.LeaderID })
	if i < 0 || q.Voters[i].LastCaughtUp < 0 {
		return w.clock.found // the controller did not respond
	}
	// The controller read its clock at some time in the interval [before, after].
	theirs := time.UnixMilli(q.Voters[i].LastCaughtUp)
	skew, direction := before.Sub(theirs), "ahead of"
	if skew < 0 {
		skew, direction = theirs.Sub(after), "behind"
	}
	w.clock.found = nil
	if skew > mostSkew {
		w.clock.found = []finding{{key: "clock", over: "The clocks of this machine and of the controller agree again",
			cause: fmt.Sprintf("The clock of this machine is %v %s that of the controller, node %d: records, certificates and tokens expire at wrong times",
				skew.Round(time.Second), direction, q.LeaderID),
			do: "synchronize the clocks of both machines with NTP"}}
	}
	return w.clock.found
}
