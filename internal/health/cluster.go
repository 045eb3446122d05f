package health

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// restartPatience is how long a broker that was shut down may be absent before that is logged. A restart takes less.
	restartPatience = 5 * time.Minute
	// electionPatience is how long there may be no controller before that is logged. An election takes less.
	electionPatience = 5 * time.Second
	// The clocks of two nodes may differ by up to mostSkew before that is logged. They are compared every clockInterval.
	mostSkew      = 30 * time.Second
	clockInterval = time.Minute
)

// clusterState caches the problems found in the last metadata image, so that it is not scanned again until the metadata
// changes.
type clusterState struct {
	image      *metadata.Image
	found      []finding
	controller int32 // id of the last known controller; -1 if none has been seen
}

func (w *Watch) checkCluster() []finding {
	c, image := &w.cluster, w.Store.Image()
	if image == c.image {
		return c.found
	}
	c.image, c.found = image, findInImage(image)
	if id := image.ControllerID(); id >= 0 && id != c.controller {
		if c.controller >= 0 {
			w.log(slog.LevelInfo, fmt.Sprintf("The controller has moved from node %d to node %d, because node %d was stopped or did not answer in time", c.controller, id, c.controller),
				"do", "nothing, unless it moves often; `barnabas cluster status` shows all nodes")
		}
		c.controller = id
	}
	return c.found
}

// findInImage finds brokers that host replicas but are down, and partitions without a leader.
func findInImage(image *metadata.Image) (found []finding) {
	missing := map[int32]int{} // the number of replicas on each broker that is down
	leaderless := 0
	var topic string // these three variables describe the first partition without a leader
	var partition int
	var waitsFor []int32
	for t := range image.Topics() {
		for i, p := range t.Partitions {
			for _, id := range p.Replicas {
				if !image.IsAlive(id) {
					missing[id]++
				}
			}
			if p.Leader == metadata.NoLeader {
				if leaderless++; leaderless == 1 || t.Name < topic {
					topic, partition, waitsFor = t.Name, i, p.ISR
				}
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		f := finding{key: fmt.Sprint("broker ", id), over: fmt.Sprintf("Broker %d is back, or has no replicas any more", id),
			cause: fmt.Sprintf("Broker %d is gone; partitions that lack a replica as a result: %d", id, missing[id]),
			do:    fmt.Sprintf("start it; if it is lost for good, `barnabas cluster drain %d --execute` copies its partitions to the others", id)}
		if b := image.Broker(id); b != nil && b.InControlledShutdown {
			f.cause, f.patience = fmt.Sprintf("Broker %d was shut down and is not back; partitions that lack a replica as a result: %d", id, missing[id]), restartPatience
		}
		found = append(found, f)
	}
	if leaderless > 0 {
		found = append(found, finding{key: "leaderless", names: []acl.Resource{acl.Topic(topic)}, over: "All partitions have a leader again",
			cause: fmt.Sprintf("Partitions without a leader, which clients cannot use: %d. %s-%d waits for its in-sync replicas, on brokers %v", leaderless, topic, partition, waitsFor),
			do: fmt.Sprintf("start one of these brokers, or repair its disk; `barnabas cluster status` lists all such partitions. "+
				"Only if these replicas are lost for good: `%s`", commandFor("cluster elect --unclean", topic))})
	}
	return found
}

func (w *Watch) checkQuorum() []finding {
	store, ok := w.Store.(metadata.QuorumStore)
	if !ok || store.LocalQuorum().LeaderID >= 0 {
		return nil
	}
	return []finding{{key: "quorum", patience: electionPatience, over: "The metadata quorum has a leader again",
		cause: "The metadata quorum is lost: this node reaches too few controllers, so partition leaders cannot be elected and topics cannot be changed",
		do:    "start the other controllers; `barnabas doctor server.properties` says why they are not reached. If most are lost for good: `barnabas cluster recover DIR`"}}
}

// clockState holds the result of the last comparison with the controller's clock.
type clockState struct {
	compared time.Time
	found    []finding
}

// checkClock compares this machine's clock with the controller's. The controller's LastCaughtUp timestamp is its current
// time, because the leader is always caught up with the metadata log.
func (w *Watch) checkClock(now func() time.Time) []finding {
	store, ok := w.Store.(metadata.QuorumStore)
	before := now()
	if !ok || before.Sub(w.clock.compared) < clockInterval {
		return w.clock.found
	}
	q := store.Quorum()
	after := now()
	w.clock.compared = after
	i := slices.IndexFunc(q.Voters, func(v metadata.QuorumReplica) bool { return v.NodeID == q.LeaderID })
	if i < 0 || q.Voters[i].LastCaughtUp < 0 {
		return w.clock.found // the controller did not answer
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
			do: "run `timedatectl` on both machines, and `sudo timedatectl set-ntp true` on the one that is wrong"}}
	}
	return w.clock.found
}
