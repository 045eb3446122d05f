package lifecycle

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// The maximum number of replicas in one AssignReplicasToDirs request, and of failed replicas in one heartbeat.
const (
	maxDirAssignments = 2000
	maxFailedReplicas = 2000
)

// failedReplicas returns the replicas whose logs this broker cannot read or write, and which must be reported to the
// controller individually. It omits those for which isReported returns true, meaning that the list of failed directories
// already covers them.
func failedReplicas(replicas *replication.Manager, isReported func(p *replication.Partition, dir string) bool) []protocol.TopicPartition {
	var failed []failedReplica
	for p := range replicas.Failed() {
		if l, err := p.Log(); err == nil && isReported(p, l.DataDir()) {
			continue
		}
		role := p.Role()
		failed = append(failed, failedReplica{TopicPartition: p.TopicPartition, othersInSync: len(role.ISR) > 1, others: len(role.Replicas) > 1})
	}
	return failedReplicasToReport(failed, maxFailedReplicas)
}

// failedReplica is an in-sync replica whose log this broker cannot read or write.
type failedReplica struct {
	protocol.TopicPartition
	othersInSync, others bool // whether the partition has other in-sync replicas, and any other replicas
}

// failedReplicasToReport selects the failed replicas to report in one heartbeat, up to the given number. Replicas whose partition
// has another in-sync replica come first. The controller removes them from the ISR, which makes room in the next heartbeat.
// A partition's last in-sync replica stays in the ISR for as long as it is down, so if such replicas came first, they could
// crowd out all others forever. Apart from that the order is deterministic, so that each heartbeat reports the same
// replicas: the controller assumes that a replica has recovered when it is no longer reported.
func failedReplicasToReport(failed []failedReplica, most int) []protocol.TopicPartition {
	rank := func(r *failedReplica) int {
		switch {
		case r.othersInSync:
			return 0
		case r.others: // an unclean election could replace it
			return 1
		}
		return 2
	}
	slices.SortFunc(failed, func(a, b failedReplica) int {
		return cmp.Or(cmp.Compare(rank(&a), rank(&b)), strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	var first []protocol.TopicPartition
	for _, r := range failed[:min(len(failed), most)] {
		first = append(first, r.TopicPartition)
	}
	return first
}

// AssignDirs reports to the controller which data directories hold the replicas of this broker, if the metadata says otherwise.
// That happens after a disk was replaced, after a replica was moved, and when a broker with several directories has chosen
// one for a new replica. Without AssignDirs, such a replica could not become leader, or it would stay leader when its disk
// fails.
func (n *Node) AssignDirs(ctx context.Context) {
	if _, ok := metadata.Serving(n.Metadata).(metadata.QuorumStore); !ok {
		return
	}
	image := n.Image()
	if n.dirsAssigned.Swap(image) == image {
		return
	}
	misplaced, complete := n.misplacedReplicas(image)
	if len(misplaced) > 0 || !complete {
		n.dirsAssigned.Store(nil)
	}
	for some := range slices.Chunk(misplaced, maxDirAssignments) {
		results, err := n.Metadata.AssignReplicasToDirs(ctx, metadata.AssignReplicasToDirs{Broker: n.NodeID, Epoch: n.Epoch(), Assignments: some})
		if err != nil {
			n.Logger.Debug("cannot report the directories of replicas to the controller, will try again", "err", err)
			return
		}
		for _, r := range results {
			if r.Err != nil {
				n.Logger.Debug("the controller rejected the directory assignment of a replica", "topicId", r.TopicID, "partition", r.Partition, "err", r.Err)
			}
		}
	}
}

// misplacedReplicas returns the replicas that are not in the directory that the metadata names. The second result is false
// if some replicas could not be checked.
func (n *Node) misplacedReplicas(image *metadata.Image) (found []metadata.DirAssignment, complete bool) {
	complete = true
	dirs := map[string]protocol.UUID{}
	for _, d := range n.opts.Logs.Dirs() {
		if d.Err == nil {
			dirs[d.Path] = d.ID
		}
	}
	for t := range image.Topics() {
		for i, p := range t.Partitions {
			if !p.HasReplica(n.NodeID) {
				continue
			}
			l := n.opts.Logs.Get(protocol.TopicPartition{Topic: t.Name, Partition: int32(i)})
			if l == nil || l.Err() != nil {
				complete = false // the next heartbeat checks it again
				continue
			}
			if dir, online := dirs[l.DataDir()]; online && dir != p.Directory(n.NodeID) {
				found = append(found, metadata.DirAssignment{Directory: dir, TopicID: t.ID, Partition: int32(i)})
			}
		}
	}
	return found, complete
}
