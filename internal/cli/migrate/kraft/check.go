package kraft

import (
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Verdict says whether a step of a migration can be taken now.
type Verdict struct {
	Step    string   `json:"step"`
	Go      bool     `json:"go"`      // Invariant: true if and only if Reasons is empty
	Reasons []string `json:"reasons"` // why not
	Notes   []string `json:"notes"`   // what the step costs
}

// StepOptions say how a broker is going to be replaced.
type StepOptions struct {
	EmptyDisk        bool // the data of the old broker is not taken over
	AllowUnavailable bool // partitions with too few replicas may be unavailable during the step
}

// CheckBroker decides whether a broker can be stopped now and started as the other program. It is stricter than
// [ops.CheckRestart]: the whole cluster must be healthy, so that any later trouble is known to come from this step.
//
// A broker that is down already does not stand in its own way, because a step that has failed must be undone.
func (m *Migration) CheckBroker(id int32, o StepOptions) Verdict {
	v := Verdict{Step: fmt.Sprintf("start broker %d, which is not running", id), Reasons: []string{}, Notes: []string{}}
	n, down := m.Nodes[id], id
	switch {
	case m.Quorum.Role(id) != "":
		v.Step = fmt.Sprintf("replace node %d", id)
		v.Reasons = append(v.Reasons, fmt.Sprintf("node %d is a controller: %s", id, controllersTogether))
		return v
	case n == nil:
		// Nothing below is checked for a broker that is down, so the cluster must agree that it is.
		if slices.ContainsFunc(m.Partitions, func(p ops.Partition) bool { return p.Leader >= 0 && slices.Contains(p.ISR, id) }) {
			v.Reasons = append(v.Reasons, fmt.Sprintf("broker %d does not respond to this command, but is in sync and may still run", id))
		}
	case n.IsOurs:
		v.Step, down = fmt.Sprintf("take broker %d back from Barnabas to Apache Kafka", id), -1
		v.Notes = append(v.Notes, "this is possible only while the controllers are Apache Kafka's")
		if own := barnabasOnlySettings(n.Settings); own != "" {
			v.Notes = append(v.Notes, "Apache Kafka ignores "+own)
		}
	default:
		v.Step, down = fmt.Sprintf("replace Apache Kafka by Barnabas on broker %d", id), -1
		v.Reasons = slices.Concat(v.Reasons, m.featureObstacles(), m.topicObstacles(), n.joinObstacles())
	}
	v.Reasons = slices.Concat(v.Reasons, m.quorumProblems(), m.partitionProblems(down))
	if o.EmptyDisk {
		v.Reasons = m.soleInSyncPartitions(id).AppendLine(v.Reasons, "an empty disk would lose the only replica that is in sync")
		if topic := m.findUnlistedTopic(n); topic != "" {
			v.Reasons = append(v.Reasons,
				fmt.Sprintf("broker %d has a log of topic %s, which this user cannot describe: an empty disk could lose its only replica", id, topic))
		}
	}
	outage := ops.CheckRestart(m.State, id).Outage
	if o.AllowUnavailable {
		v.Notes = append(v.Notes, outage...)
	} else {
		for _, line := range outage {
			v.Reasons = append(v.Reasons, line+"; add replicas, or accept it with --allow-unavailable")
		}
	}
	v.Reasons = append([]string{}, v.Reasons...) // never null in JSON
	v.Go = len(v.Reasons) == 0
	return v
}

const controllersTogether = "Barnabas has no vote among Apache Kafka's controllers, so they are replaced all at once"

// CheckControllers decides whether Apache Kafka's controllers can be stopped now, for Barnabas to take over their metadata.
// A broker of Apache Kafka cannot follow Barnabas controllers, and no leader can be elected while the controllers are down.
func (m *Migration) CheckControllers() Verdict {
	v := Verdict{Step: "replace the controllers", Reasons: []string{}, Notes: []string{"there is no rollback to Apache Kafka after this step",
		"rules that only the controllers have end with it: barnabas migrate plan compares their server.properties with the brokers"}}
	for _, b := range m.Brokers {
		switch n := m.Nodes[b.ID]; {
		case n == nil:
			v.Reasons = append(v.Reasons, fmt.Sprintf("broker %d is not running: start it, or remove it from the cluster", b.ID))
		case !n.IsOurs:
			v.Reasons = append(v.Reasons, fmt.Sprintf("broker %d runs Apache Kafka", b.ID))
		case m.Quorum.Role(b.ID) != "":
			v.Reasons = append(v.Reasons, fmt.Sprintf("controller %d is a Barnabas already", b.ID))
		default:
			for _, d := range n.Dirs {
				if d.Failed { // a broker that cannot create its metadata store ends in the middle of the move
					v.Reasons = append(v.Reasons, fmt.Sprintf("the data directory %s of broker %d has failed", d.Path, b.ID))
				}
			}
		}
	}
	v.Reasons = append(v.Reasons, slices.Concat(m.quorumProblems(), m.partitionProblems(-1))...)
	v.Go = len(v.Reasons) == 0
	return v
}

// quorumProblems returns a line for each fault of the metadata quorum. Every voter must have caught up, not only a majority.
func (m *Migration) quorumProblems() (lines []string) {
	if m.Quorum.Leader < 0 || len(m.Quorum.Voters) == 0 {
		return []string{"the metadata quorum has no leader"}
	}
	for _, voter := range m.Quorum.Voters {
		if !voter.InSync {
			lines = append(lines, fmt.Sprintf("controller %d has not caught up with the metadata", voter.ID))
		}
	}
	return lines
}

// partitionProblems returns a line for each kind of unhealthy partition. It ignores the replicas of the broker down, if that
// is not -1. A broker that has crashed stays in the ISR for some seconds, so a replica counts only if its broker responds.
func (m *Migration) partitionProblems(down int32) (lines []string) {
	var moving, leaderless, behind ops.PartitionTally
	for i := range m.Partitions {
		p := &m.Partitions[i]
		switch {
		case p.Moving:
			moving.Add(p)
		case p.Leader < 0 && slices.Contains(p.Replicas, down): // it may be waiting for that broker
		case p.Leader < 0:
			leaderless.Add(p)
		case slices.ContainsFunc(p.Replicas, func(id int32) bool { return id != down && !m.isInSync(p, id) }):
			behind.Add(p)
		}
	}
	lines = moving.AppendLine(lines, "a reassignment is in progress")
	lines = leaderless.AppendLine(lines, "there is no leader")
	return behind.AppendLine(lines, "not all replicas are in sync")
}

// soleInSyncPartitions returns the partitions that have a replica on a broker, and no other one in sync.
func (m *Migration) soleInSyncPartitions(broker int32) *ops.PartitionTally {
	var only ops.PartitionTally
	for i := range m.Partitions {
		p := &m.Partitions[i]
		if slices.Contains(p.Replicas, broker) && !slices.ContainsFunc(p.ISR, func(id int32) bool { return id != broker && m.IsLive(id) }) {
			only.Add(p)
		}
	}
	return &only
}

// findUnlistedTopic returns a topic that has a log on a broker and is missing in m.Partitions, or "" if there is none. n may be nil.
func (m *Migration) findUnlistedTopic(n *Node) string {
	if n == nil {
		return ""
	}
	known := map[string]bool{}
	for i := range m.Partitions {
		known[m.Partitions[i].Topic] = true
	}
	for _, topic := range n.Topics {
		if !known[topic] {
			return topic
		}
	}
	return ""
}

func (m *Migration) isInSync(p *ops.Partition, id int32) bool {
	return slices.Contains(p.ISR, id) && m.IsLive(id)
}
